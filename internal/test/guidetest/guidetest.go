// Package guidetest runs the commands of a guide in a test.
package guidetest

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/waittest"
)

// Blocks returns the fenced code blocks of one language in the page at path. The replacements are pairs of old and new text.
// A path that ends in "#Heading" selects that second-level section. The test fails if the guide has no such block.
func Blocks(t testing.TB, path, language string, replacements ...string) (blocks []string) {
	t.Helper()
	file, heading, isSection := strings.Cut(path, "#")
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	page := string(data)
	if isSection {
		_, page, _ = strings.Cut(page, "\n## "+heading+"\n")
		page, _, _ = strings.Cut(page, "\n## ")
	}
	fenced := regexp.MustCompile("(?ms)^```" + regexp.QuoteMeta(language) + "\n(.*?)^```$")
	for _, match := range fenced.FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, strings.NewReplacer(replacements...).Replace(match[1]))
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no %s block", path, language)
	}
	return blocks
}

// Run runs a script with bash in dir, with env added to the environment, and returns its combined output. The test fails if any
// command does. The script must not leave processes running.
func Run(t testing.TB, dir, script string, env ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Max)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir, cmd.WaitDelay = dir, waittest.Timeout
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return string(out)
}
