package system_test

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"unicode"

	"github.com/connectraft/connect/internal/system/escape"
)

func TestWriter(t *testing.T) {
	for text, want := range map[string]string{
		"é 世\t\\x\r\n\ufffd\n": "é 世\t\\x\r\n\ufffd\n",
		"\x1b[2J\a\rover":      `\x1b[2J\x07\x0dover`,
		"\x7f\u009b\u202e":     `\u007f\u009b\u202e`,
		"\x9b\xe2\x80":         `\x9b\xe2\x80`,
	} {
		var got strings.Builder
		if n, err := io.WriteString(escape.Writer{Raw: &got}, text); n != len(text) || err != nil || got.String() != want {
			t.Errorf("%q: wrote %q, %d, %v, want %q", text, got.String(), n, err, want)
		}
	}
}

func TestEscapedJSONRoundTrips(t *testing.T) {
	const text = "\x00\x1b\r\n\x7f\\\u009b\u202e\u2028\U000e0041é"
	var out strings.Builder
	if err := json.NewEncoder(escape.Writer{Raw: &out}).Encode(text); err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal([]byte(out.String()), &got); err != nil || got != text {
		t.Errorf("Unmarshal(%s) = %q, %v; want the original text", out.String(), got, err)
	}
	if strings.ContainsFunc(strings.TrimSpace(out.String()), func(r rune) bool { return !unicode.IsPrint(r) }) {
		t.Errorf("%q has unprintable characters", out.String())
	}
}
