package statemachine_test

import (
	"io"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

// A machine with its own store may recover a command's panic and continue, as it can in older releases.
func TestWritePanicPreservesValue(t *testing.T) {
	t.Parallel()
	abort := statemachine.Write("abort", func(*int, statemachine.Meta, int) (int, error) { panic(io.EOF) })
	commands, err := statemachine.NewCommands(abort)
	if err != nil {
		t.Fatal(err)
	}
	request, err := abort.With(1)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if v := recover(); v != any(io.EOF) {
			t.Errorf("recover() = %#v, want io.EOF", v)
		}
	}()
	_, _ = commands.Apply(new(int), statemachine.Meta{Index: 1}, request.Command)
}
