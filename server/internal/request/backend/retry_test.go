package backend

import (
	"errors"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/statemachine"
)

// failingMachine stops its group at the first command.
type failingMachine struct{ statemachine.Machine }

func (failingMachine) Apply(statemachine.Meta, []byte) ([]byte, error) {
	return nil, errors.New("injected")
}

// The first attempt is committed, and the stopped group rejects the retry. The outcome is unknown, since a restart may apply the write.
func TestRejectedRetryKeepsAnUnknownOutcome(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		l := nettest.Listen(t)
		n, err := node.Open(node.Options{ClusterID: "test", ID: 1, Dir: t.TempDir(), PeerListener: l, SegmentBytes: 2 << 20,
			Members: []node.Member{{ID: 1, Address: l.Addr().String()}}})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		g, err := n.StartGroup(1, failingMachine{})
		if err != nil {
			t.Fatal(err)
		}
		r := NewRequest(g, []byte("x"), &commands.Spec{Kind: commands.Write})
		_, err = r.Do(idempotency.NewContext(t.Context(), idempotency.NewKey("", "write", "key", r.Command)))
		if node.OutcomeOf(err) != node.Unknown || !strings.Contains(err.Error(), "the retry has failed") {
			t.Errorf("got %v, want an unknown outcome after a failed retry", err)
		}
	})
}
