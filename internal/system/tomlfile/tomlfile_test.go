package tomlfile

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
)

func nested(open, value, end string, depth int) string {
	return strings.Repeat(open, depth) + value + strings.Repeat(end, depth)
}

func TestDeepNestingIsRejected(t *testing.T) {
	for name, text := range map[string]string{
		"arrays":                       "a = " + nested("[", "", "]", maxDepth+1),
		"arrays with other elements":   "a = " + nested("[[], ", "1", "]", maxDepth),
		"inline tables":                "a = " + nested("{a = ", "1", "}", maxDepth+1),
		"dotted keys in inline tables": "a = " + nested("{b = 1, a.a.a.a = ", "1", "}", 5),
		"a dotted key":                 strings.Repeat("a.", maxDepth+1) + "a = 1",
		"quoted parts of a key":        strings.Repeat(`"#" . '' . `, maxDepth) + "a = 1",
		"a table header":               "[" + strings.Repeat("a.", maxDepth) + "a]",
		"after a string":               `a = ['\', "\"", """'"""", ` + nested("[", "", "]", maxDepth) + "]",
	} {
		if _, err := toml.Decode(text, new(map[string]any)); err != nil {
			t.Fatalf("%s: the input is not TOML: %v", name, err)
		}
		_, err := Decode("first = '''\n'''\n" + text + "\nlast = 1\n")
		if syntax, _ := errors.AsType[toml.ParseError](err); syntax.Message != TooDeep || syntax.Position.Line != 3 {
			t.Errorf("%s: got %v, want the error for nesting in line 3", name, err)
		}
	}
}

func TestUnusualShallowTextIsAccepted(t *testing.T) {
	noise := strings.Repeat("[{.", 2*maxDepth)
	var tables strings.Builder
	for i := range 2 * maxDepth {
		fmt.Fprintf(&tables, "[a.b%d]\r\nc.d = 1.5\r\n[[e.f]]\r\n", i)
	}

	for name, text := range map[string]string{
		"the limit":          "a = " + nested("[", "", "]", maxDepth),
		"comments":           "# it's NOISE\na = [ # \" NOISE\n1] # NOISE",
		"strings":            `a = ["NOISE", "\"NOISE", "\\", "#NOISE", "'", "", "NOISE"]`,
		"literal strings":    `a = ['NOISE', '\', 'NOISE', '"', '', 'NOISE']`,
		"multi-line strings": `a = ["""` + "\nNOISE\\\n" + `"NOISE""\"""NOISE""""", """""", "NOISE"]`,
		"multi-line literal": "a = ['''\nNOISE'NOISE''NOISE\\'''', '''''', 'NOISE']",
		"quoted keys":        `["NOISE".'NOISE']` + "\n" + `""."NOISE" = 1`,
		"many tables":        tables.String(),
		"many elements":      "a = [" + strings.Repeat("1.5, 07:32:00.5, [[]], {a.b = [1], c.d = 2}, ", 2*maxDepth) + "]",
	} {
		if _, err := Decode(strings.ReplaceAll(text, "NOISE", noise)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestEarlierSyntaxErrorIsNotReportedAsNesting(t *testing.T) {
	for _, text := range []string{
		"id = \"unterminated\n" + strings.Repeat("peer = \"10.0.0.1:7101\"\n", maxDepth),
		strings.Repeat("[[user]\n", 2*maxDepth),
		strings.Repeat("roles = ['a'\n", 2*maxDepth),
		"a = \"b\nc = \"" + strings.Repeat("[", 2*maxDepth) + "\"\n",
	} {
		_, want := toml.Decode(text, new(map[string]any))
		if _, err := Decode(text); err == nil || err.Error() != want.Error() {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestLongNamesAreRejected(t *testing.T) {
	long := strings.Repeat("a", maxNameBytes)
	for _, text := range []string{
		"[" + long + "]\nb = 1", `["` + long + ` "]`, long[:300] + "." + long[:300] + " = 1",
		long + " = {b = 1}", long + "a = [1, 2]",
	} {
		_, err := Decode(text)
		if syntax, _ := errors.AsType[toml.ParseError](err); syntax.Message != TooLong {
			t.Errorf("%.20s...: got %v, want the error for a long name", text, err)
		}
	}

	if _, err := Decode("# " + long + long + "\n" + long + " = '" + long + long + "'"); err != nil {
		t.Errorf("a long comment and value: %v", err)
	}
}

func TestFormatRoundTrips(t *testing.T) {
	const text = "C:\\données \"\a\v\x00\x7f\n\U0001F600"
	tree, err := Decode("a = " + Format(text) + "\nb = " + Format([]string{text, ""}) +
		"\nc = " + Format([]string(nil)))
	want := map[string]any{"a": text, "b": []any{text, ""}, "c": []any{}}
	if err != nil || !reflect.DeepEqual(tree, want) {
		t.Errorf("got %q, %v, want %q", tree, err, want)
	}
}
