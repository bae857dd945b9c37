package server

import (
	"bytes"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/typed"
)

// The extended form of a command is stored in the log under a different name.
func TestExtendedCommand(t *testing.T) {
	table, err := newTable([]CommandSpec{Write("set", -3), Write("set.more", -4).Extends("SET"), Write("add", 2).RequiresUpgrade()})
	if err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"set k v":          "set",
		"SET k v EX 5":     "set.more",
		"set.more k v x y": "set.more",
	} {
		words := strings.Fields(line)
		if spec := table.Find(bytes.Fields([]byte(line))); spec.Name != want {
			t.Errorf("Find(%s) = %s, want %s", line, spec.Name, want)
		}
		a, err := table.ValidateRESP(NewCommand(words[0], words[1:]...).words.Append(nil), 0, typed.Identity{})
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		command, spec, err := table.Parse(a.Command)
		if err != nil || spec != a.Spec || command.Name != want || len(command.Args) != len(words)-1 {
			t.Errorf("%s: client encoding parses as %s with %d arguments, %v", line, command.Name, len(command.Args), err)
		}
	}
	old, _, err := table.Parse(NewCommand("set", "k", "v", "EX", "5").words.Append(nil))
	if err != nil || old.Name != "set" {
		t.Errorf("Parse of an old entry = %s, %v; want set", old.Name, err)
	}
	forms := table.Signatures()
	if forms["set"] != "" || forms["set.more"] == "" || forms["add"] == "" {
		t.Errorf("Signatures = %q, want an empty one only for set", forms)
	}
}

func TestInvalidExtendsIsRejected(t *testing.T) {
	for name, specs := range map[string][]CommandSpec{
		"no base command": {Write("b", 2).Extends("a")},
		"itself":          {Write("a", 2).Extends("a")},
		"another kind":    {Read("a", 1), Write("b", 2).Extends("a")},
		"extended twice":  {Write("a", 1), Write("b", 2).Extends("a"), Write("c", 3).Extends("a")},
	} {
		if _, err := newTable(specs); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

// A program with several servers, such as a test, declares each service from the same slice.
func TestServicesShareCommandSpecs(t *testing.T) {
	list := []CommandSpec{Write("push", 2), Write("push.many", -3).Extends("push")}
	for i := range 2 {
		if _, err := RESP(new(fatalMachine), list...).NewMachine(); err != nil {
			t.Errorf("service %d: %v", i+1, err)
		}
	}
}
