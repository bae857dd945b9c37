package node_test

import (
	"log/slog"
	"slices"
	"sync"
	"testing"

	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/transport"
)

// Over real sockets, the event loop and the log writer write directly to connections, which the in-memory network does not support. The
// clock is real too, so the test uses a very long election timeout, which leaves only the first election.
func TestCommandsAndReadsOverTCP(t *testing.T) {
	t.Parallel()
	o := node.Options{ClusterID: "test", Tick: tick, ElectionTicks: 100_000, SegmentBytes: segmentBytes,
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}
	for i, address := range porttest.Addresses(t, 3) {
		o.Members = append(o.Members, node.Member{ID: uint64(i + 1), Address: address})
	}
	var nodes []*node.Node
	var groups []*node.Group
	for _, m := range o.Members {
		o.ID, o.Dir = m.ID, t.TempDir()
		n := openNodeWith(t, node.Open, o)
		g, err := n.StartGroup(1, &sum{})
		if err != nil {
			t.Fatal(err)
		}
		nodes, groups = append(nodes, n), append(groups, g)
	}
	for i, g := range groups {
		eventually(t, "the group is ready and connected", func() bool {
			return g.Ready() == nil &&
				!slices.ContainsFunc(nodes[i].Peers(), func(p transport.PeerStats) bool { return !p.Connected })
		})
	}

	const perNode = 2000
	var writers sync.WaitGroup
	for _, g := range groups {
		writers.Go(func() {
			calls := make([]node.Call, perNode)
			for i := range calls {
				calls[i] = g.Go(number(1))
			}
			allApplied(t, calls)
		})
	}
	writers.Wait()
	for i, g := range groups {
		if r, err := g.Read(background(t), nil, node.Linearizable); err != nil || total(r.Answer) != 3*perNode {
			t.Errorf("node %d reads %d, %v, want %d", i+1, total(r.Answer), err, 3*perNode)
		}
	}
}
