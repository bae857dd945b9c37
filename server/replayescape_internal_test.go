package server

import (
	"io"
	"strings"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

func TestReplayEscapesItsErrors(t *testing.T) {
	get := statemachine.Read("get", func(n *int, _ struct{}) (int, error) { return *n, nil })
	var stderr strings.Builder
	args := []string{"-data", t.TempDir(), "-replay", "0", "--", "\x1b[0m\u202e"}
	run(t.Context(), "service", args, Typed(func() *int { return new(int) }, get), io.Discard, &stderr, io.Discard)
	if want := `'\x1b[0m\u202e'`; !strings.Contains(stderr.String(), want) {
		t.Errorf("stderr is %q, want it to contain %s", stderr.String(), want)
	}
}
