package node_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// The target of a transfer is two ticks behind in applying. If a membership change is among its unapplied entries, raft drops
// MsgTimeoutNow. The transfer must still succeed, and must not block writes for an election timeout.
func TestTransferToATargetThatLagsInApplying(t *testing.T) {
	for name, hasChange := range map[string]bool{"no membership change": false, "unapplied membership change": true} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newTestCluster(t, 3, nil)
				c.ready()
				c.registered()
				var slow atomic.Uint64
				release := make(chan struct{})
				for id, n := range c.nodes {
					g, err := n.StartGroup(2, &scripted{apply: func([]byte) ([]byte, error) {
						if slow.Load() == id {
							<-release
						}
						return nil, nil
					}})
					if err != nil {
						t.Fatal(err)
					}
					c.groups[id] = g
				}
				c.ready()
				leader, target := c.leader(), c.follower()
				slow.Store(target)
				c.add(leader, 1)
				if hasChange {
					c.change(leader, node.Change{Readdress: []node.Member{{ID: leader, Client: "127.0.0.1:1"}}})
				}
				time.Sleep(2 * tick) // the target learns the commit index
				time.AfterFunc(2*tick, func() { close(release) })

				transferred := make(chan error, 1)
				go func() { transferred <- c.groups[leader].TransferLeadership(background(t), target) }()
				time.Sleep(tick / 2)
				start := time.Now()
				c.add(leader, 1)
				if blocked, err := time.Since(start), <-transferred; err != nil || blocked > 6*tick {
					t.Errorf("write blocked for %d ticks, transfer error %v; want at most 6 and nil", blocked/tick, err)
				}
			})
		})
	}
}
