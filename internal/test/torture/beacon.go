package torture

import (
	"context"
	"time"

	"github.com/connectraft/connect/client"
)

// beacon increments a counter through one node and waits only briefly for the answer. So a write is
// acknowledged as soon as there is a new leader, while all other clients still wait for the old leader,
// which must not answer them from its stale state. Any number of a beacon's increments may be unknown.
type beacon struct {
	client   *client.Client
	patience time.Duration
}

func (b *beacon) via() string { return viaBeacon }
func (b *beacon) close()      {} // the workload closes the client

func (b *beacon) do(o *operation, words []string) (reply, outcome, string) {
	ctx, cancel := context.WithTimeout(context.Background(), b.patience)
	defer cancel()
	// A fresh Group sends to this node, which forwards the command, and not to the old leader.
	result, err := b.client.Group(1).Write(ctx, client.Command(words[0], words[1:]...))
	return conclude(o, result, err)
}
