package node_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/relay"
	"github.com/connectraft/connect/node"
)

// cable carries the connections that one node dials to another, and can be cut: then nothing
// arrives and nothing is closed, as when a cable is pulled.
type cable struct {
	*relay.Relay
	isCut atomic.Bool
	delay atomic.Int64 // a time.Duration for each direction
}

func newCable(t *testing.T, target string) *cable {
	k := new(cable)
	k.Relay = relay.Start(listen(t), relay.To(&network, target, k.carry, k.carry))
	return k
}

func (k *cable) carry(ctx context.Context, to io.Writer, from io.Reader) {
	delayed := relay.NewDelayedWriter(to)
	defer delayed.Close()
	b := make([]byte, 64<<10)
	for {
		n, err := from.Read(b)
		if k.isCut.Load() {
			<-ctx.Done()
			return // what came while it was cut is lost
		}
		if delayed.WriteAfter(time.Duration(k.delay.Load()), b[:n]); err != nil {
			return
		}
	}
}

// set cuts the cable, or lets it carry again; then every connection over it breaks.
func (k *cable) set(cut bool) {
	if wasCut := k.isCut.Swap(cut); wasCut && !cut {
		k.Disconnect()
	}
}

// linkedCluster is nodes with many groups each, and links between them that can be cut.
type linkedCluster struct {
	*testing.T
	dir       string
	groups    uint64
	tick      time.Duration
	addresses map[uint64]string
	links     map[[2]uint64]*cable // from one node to another
	nodes     map[uint64]*node.Node
	// electionTicks is of nodes that are to differ from the others.
	electionTicks map[uint64]int
}

func newLinkedCluster(t *testing.T, groups uint64, tick time.Duration) *linkedCluster {
	t.Helper()
	c := &linkedCluster{T: t, dir: t.TempDir(), groups: groups, tick: tick,
		addresses: map[uint64]string{}, links: map[[2]uint64]*cable{},
		nodes: map[uint64]*node.Node{}}
	for id := uint64(1); id <= 3; id++ {
		c.addresses[id] = network.Address()
	}
	for from := range c.addresses {
		for to, address := range c.addresses {
			if from != to {
				c.links[[2]uint64{from, to}] = newCable(t, address)
			}
		}
	}
	t.Cleanup(func() {
		showOnFailure(t, c.nodes)
		for _, n := range c.nodes {
			n.Close()
		}
		for _, l := range c.links {
			l.Close()
		}
	})
	var starts sync.WaitGroup // they ask each other before they begin
	for id := range c.addresses {
		c.open(id)
	}
	for id := range c.addresses {
		starts.Go(func() { c.start(id) })
	}
	starts.Wait()
	return c
}

func (c *linkedCluster) open(id uint64) {
	c.Helper()
	o := node.Options{ClusterID: "test", ID: id, Dir: filepath.Join(c.dir, fmt.Sprint(id)),
		Tick: c.tick, ElectionTicks: c.electionTicks[id], SegmentBytes: segmentBytes,
		Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}
	for other, address := range c.addresses {
		if other != id {
			address = c.links[[2]uint64{id, other}].Address()
		}
		o.Members = append(o.Members, node.Member{ID: other, Address: address})
	}
	n, err := open(o)
	if err != nil {
		c.Fatal(err)
	}
	c.nodes[id] = n
}

func (c *linkedCluster) start(id uint64) {
	for group := uint64(1); group <= c.groups; group++ {
		if _, err := c.nodes[id].StartGroup(group, &sum{}); err != nil {
			c.Error(err)
		}
	}
}

func (c *linkedCluster) restart(id uint64) {
	c.Helper()
	if err := c.nodes[id].Close(); err != nil {
		c.Errorf("close node %d: %v", id, err)
	}
	c.open(id)
	c.start(id)
}

// cutOff cuts or mends every cable of a node.
func (c *linkedCluster) cutOff(id uint64, cut bool) {
	for ends, l := range c.links {
		if ends[0] == id || ends[1] == id {
			l.set(cut)
		}
	}
}

func (c *linkedCluster) within(what string, condition func() bool) {
	c.Helper()
	eventually(c.T, what, condition)
}

// pass lets ticks of time pass: what happens meanwhile is not waited for.
func (c *linkedCluster) pass(ticks int64) { time.Sleep(time.Duration(ticks) * c.tick) }

// rest waits until every group rests on every running node.
func (c *linkedCluster) rest() {
	c.Helper()
	c.within("every group rests on every node", func() bool {
		for _, n := range c.nodes {
			if !resting(n.Groups()) {
				return false
			}
		}
		return true
	})
}
