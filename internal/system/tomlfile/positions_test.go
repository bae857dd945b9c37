package tomlfile

import (
	"reflect"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
)

func TestPositions(t *testing.T) {
	text := `# comment with [table] and key = 1
a.b = 1
[ t . "x y" ] # comment
'literal' = """
[not.a.table]
\""" # no comment
""""
after = 'x # y'
list = [ 1, # one ]
  [ "]", 2 ],
  { k = { l = "}" } } ]

[[m]]
v = 1
[m.sub]
w = 2
[[m.list]]
[[m]]
v = 3979-05-27 07:32:00
[[m.list]]
z = true
[[m.list]]
z = false
`
	want := map[string]int{
		"a": 2, "a.b": 2, "t": 3, `t."x y"`: 3, `t."x y".literal`: 4, `t."x y".after`: 8,
		`t."x y".list`: 9, `t."x y".list[0]`: 9, `t."x y".list[1]`: 10, `t."x y".list[1][0]`: 10,
		`t."x y".list[1][1]`: 10, `t."x y".list[2]`: 11, `t."x y".list[2].k`: 11,
		`t."x y".list[2].k.l`: 11, "m": 13, "m[0]": 13, "m[0].v": 14, "m[0].sub": 15,
		"m[0].sub.w": 16, "m[0].list": 17, "m[0].list[0]": 17, "m[1]": 18, "m[1].v": 19,
		"m[1].list": 20, "m[1].list[0]": 20, "m[1].list[0].z": 21, "m[1].list[1]": 22,
		"m[1].list[1].z": 23,
	}
	var tree map[string]any
	if _, err := toml.Decode(text, &tree); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{text, strings.ReplaceAll(text, "\n", "\r\n"), "\ufeff" + text} {
		got := map[string]int{}
		for path, position := range Positions(text) {
			got[path] = position.Line
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got  %v\nwant %v", got, want)
		}
	}
	if got := Positions(text)["m[1].v"].Source; got != "3979-05-27 07:32:00" {
		t.Errorf("Source = %q, want 3979-05-27 07:32:00", got)
	}
}

// Every key that the TOML library finds has a position.
func FuzzPositions(f *testing.F) {
	f.Add("[[a.b]]\nc = [{d = 1}, {d.e = '''\n'x'''}]\n\"\\u0061\" = 1979-05-27 07:32:00Z # x\n")
	f.Add("a = \"\"\"\\\n  b\\\"\"\"\"\n[x.y]\n[x]\nz={}\n[[q]]\n[q.r]\n[[q]]\n[q.r]\n")
	f.Fuzz(func(t *testing.T, text string) {
		positions := Positions(text)
		for path, position := range positions {
			if position.Line < 1 || position.Line > strings.Count(text, "\n")+1 {
				t.Errorf("%s: line %d is out of range", path, position.Line)
			}
		}
		var tree map[string]any
		if _, err := toml.Decode(text, &tree); err == nil && plain(text) {
			requirePositions(t, positions, "", tree)
		}
	})
}

// plain reports whether text has no escapes. Escapes in keys are decoded by Go's rules, so such a key may have no position.
func plain(text string) bool { return !strings.Contains(text, `\`) }

func requirePositions(t *testing.T, positions map[string]Position, path string, v any) {
	if _, ok := positions[path]; !ok && path != "" {
		t.Errorf("no position for %s", path)
	}
	switch v := v.(type) {
	case map[string]any:
		for key, v := range v {
			requirePositions(t, positions, Child(path, key), v)
		}
	case []map[string]any:
		for i, v := range v {
			requirePositions(t, positions, Element(path, i), v)
		}
	case []any:
		for i, v := range v {
			requirePositions(t, positions, Element(path, i), v)
		}
	}
}
