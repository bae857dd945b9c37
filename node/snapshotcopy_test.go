package node_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// unwrappable is a user's wrapper, whose Snapshot method a node must not bypass.
type unwrappable struct{ statemachine.Machine }

func (w unwrappable) Unwrap() statemachine.Machine { return w.Machine }

func TestEmbeddedNodeCopiesGoMapUnlessWrapped(t *testing.T) {
	t.Parallel()
	type state struct{ Texts map[int]string }
	newState := func() *state { return &state{map[int]string{1: strings.Repeat("x", 2<<20)}} }
	ping := statemachine.Read("ping", func(*state, struct{}) (bool, error) { return true, nil })

	for _, isWrapped := range []bool{false, true} {
		machine, err := statemachine.NewMachine(newState, ping)
		if err != nil {
			t.Fatal(err)
		}
		if isWrapped {
			machine = unwrappable{machine}
		}

		var log bytes.Buffer
		n, err := node.Open(node.Options{ClusterID: "test", ID: 1, Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(&log, nil)),
			Members: []node.Member{{ID: 1, Address: "127.0.0.1:0"}}})
		if err != nil {
			t.Fatal(err)
		}
		group, err := n.StartGroup(1, machine)
		if err == nil {
			err = group.WaitReady(t.Context())
		}
		if err == nil {
			_, err = group.Snapshot(t.Context())
		}
		if err := errors.Join(err, n.Close()); err != nil {
			t.Fatal(err)
		}

		if isCopied := strings.Contains(log.String(), "copied=true"); isCopied == isWrapped {
			t.Errorf("wrapped is %t, and copied is %t:\n%s", isWrapped, isCopied, &log)
		}
	}
}
