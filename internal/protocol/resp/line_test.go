package resp

import (
	"slices"
	"strings"
	"testing"
)

// SplitLine must split each line into the same arguments as a Redis server.
func TestSplitLine(t *testing.T) {
	for line, want := range map[string][]string{
		"":                           nil,
		" \t\v ":                     nil,
		"a":                          {"a"},
		"set\ta \r b":                {"set", "a", "b"},
		"a\vb\fc":                    {"a\vb\fc"},
		`set q "\x41\x4a\xzz"`:       {"set", "q", "AJxzz"},
		`"\n\r\t\b\a\\\"\q"`:         {"\n\r\t\b\a\\\"q"},
		`'a b' 'it\'s' '\n'`:         {"a b", "it's", `\n`},
		`a"b c"`:                     {"ab c"},
		`"" ''`:                      {"", ""},
		"get \x00 a":                 {"get"},
		"get a\x00b":                 {"get", "a"},
		`\x41 \"`:                    nil, // a literal backslash, followed by an opening quote
		`"a"b`:                       nil,
		`"a`:                         nil,
		`'a\'`:                       nil,
		"\"a\x00\"":                  nil,
		"\"a\\\x00\"":                nil,
		`"a\`:                        nil,
		`"it's" 'say "no"'`:          {"it's", `say "no"`},
		"echo \xff\xfe":              {"echo", "\xff\xfe"},
		"*not at the beginning of x": {"*not", "at", "the", "beginning", "of", "x"},
	} {
		words, err := SplitLine([]byte(line))
		wantErr := want == nil && strings.TrimSpace(line) != ""
		if (err != nil) != wantErr || !slices.Equal(texts(words), want) {
			t.Errorf("%q: got %q, %v; want %q", line, words, err, want)
		}
	}
}
