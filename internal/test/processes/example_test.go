package processes_test

import (
	"os"
	"strings"
	"testing"
)

// codeLines are the lines of a source that are neither blank nor a comment.
func codeLines(source string) (lines []string) {
	for line := range strings.Lines(source) {
		text := strings.TrimSpace(line)
		if text != "" && !strings.HasPrefix(text, "//") {
			lines = append(lines, line)
		}
	}
	return lines
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestTheCounterIsShort(t *testing.T) {
	if n := len(codeLines(read(t, "../../../example/counter/main.go"))); n > 18 {
		t.Errorf("%d lines of code, want at most 18", n)
	}
}
