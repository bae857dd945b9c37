package server

import (
	"errors"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/statemachine"
)

func testCodec(t *testing.T) respCodec[any] {
	t.Helper()
	table, err := newTable([]CommandSpec{Write("set", 3), Read("get", 2), Write("del", -2)})
	if err != nil {
		t.Fatal(err)
	}
	return respCodec[any]{table: table}
}

func TestCommandsPassTheLogUnchanged(t *testing.T) {
	codec := testCodec(t)
	command := NewCommand("SET", "k", "")
	got, err := codec.ParseCommand(codec.AppendCommand(nil, command))
	if err != nil || got.Name() != "set" || got.Len() != 2 || got.Arg(0) != "k" || got.Arg(1) != "" {
		t.Fatalf("got %+v, %v", got, err)
	}
}

func TestTheLogTakesDeclaredCommandsOnly(t *testing.T) {
	codec := testCodec(t)
	for _, name := range []string{"nope", "SET", ""} {
		payload := wire.AppendCommand(nil, name, [][]byte{{1}, {2}})
		if _, err := codec.ParseCommand(payload); err == nil {
			t.Errorf("%q was parsed", name)
		}
	}
	if _, err := codec.ParseCommand(wire.AppendCommand(nil, "set", nil)); err == nil {
		t.Error("a wrong number of arguments was parsed")
	}
}

func TestArity(t *testing.T) {
	for _, test := range []struct {
		arity, words int
		want         bool
	}{{1, 1, true}, {1, 2, false}, {2, 1, false}, {-2, 1, false}, {-2, 2, true}, {-2, 9, true}} {
		spec := Write("x", test.arity)
		if got := spec.spec.Accepts(test.words); got != test.want {
			t.Errorf("arity %d, %d words: got %v", test.arity, test.words, got)
		}
	}
}

func TestFindIgnoresCase(t *testing.T) {
	table := testCodec(t).table
	for _, name := range []string{"get", "GET", "gEt"} {
		if spec := table.Find([][]byte{[]byte(name), nil}); spec == nil || spec.Name != "get" {
			t.Errorf("%s: found %v", name, spec)
		}
	}
	for _, name := range []string{"", "gets", strings.Repeat("GET", 100)} {
		if spec := table.Find([][]byte{[]byte(name), nil}); spec != nil {
			t.Errorf("%s: found %v", name, spec)
		}
	}
}

func TestUnknownCommandEchoesLittle(t *testing.T) {
	long := []byte(strings.Repeat("x", 10_000))
	if n := len(commands.Unknown(long, [][]byte{long, long, long})); n > 400 {
		t.Errorf("the text has %d bytes", n)
	}
}

// fatalMachine stops.
type fatalMachine struct {
	statemachine.StateMachine[Command, any]
}

func (*fatalMachine) Apply(statemachine.Meta, Command) (any, error) {
	return nil, statemachine.Fatal(errors.New("broken"))
}

func TestFatalIsNoAnswer(t *testing.T) {
	machine, err := RESP(new(fatalMachine), Write("set", 3)).NewMachine()
	if err != nil {
		t.Fatal(err)
	}
	payload := NewCommand("set", "a", "b").words.Append(nil)
	if answer, err := machine.Apply(statemachine.Meta{}, payload); err == nil {
		t.Fatalf("got the answer %q", answer)
	}
}
