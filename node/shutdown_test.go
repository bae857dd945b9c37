package node_test

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// sharedListener is one protocol's listener on a shared port. Closing it does not interrupt Accept.
type sharedListener struct {
	net.Listener
	closeErr error
}

func (l sharedListener) Close() error { return l.closeErr }

func openOn(t *testing.T, l net.Listener) *node.Node {
	t.Helper()
	return openNode(t, node.Options{ClusterID: "shared", ID: 1, Dir: t.TempDir(), SegmentBytes: segmentBytes, PeerListener: l,
		Members: []node.Member{{ID: 1, Address: l.Addr().String()}}})
}

func TestCloseDoesNotWaitForASharedPort(t *testing.T) {
	virtual(t, func(t *testing.T) {
		port := listen(t)
		defer port.Close()
		if err := openOn(t, sharedListener{Listener: port}).Close(); err != nil {
			t.Fatal(err)
		}

		// The Accept that is still pending must not leave its connection open.
		conn, err := network.Dial(t.Context(), port.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("got %v, want EOF", err)
		}
	})
}

func TestCloseSucceedsAfterASharedPortIsClosed(t *testing.T) {
	virtual(t, func(t *testing.T) {
		for _, closeErr := range []error{net.ErrClosed, errors.New("mux: closed")} {
			port := listen(t)
			n := openOn(t, sharedListener{port, closeErr})
			port.Close()
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}

// No blocking call of a sole voter waits for its context to end, before or after Close. A learner changes nothing.
func TestSoleVoterNeverTimesOut(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, withSums)
		c.change(1, node.Change{Learn: []node.Member{c.join(2)}})
		c.ready()
		c.stop(2)
		n, g := c.nodes[1], c.groups[1]
		ctx := context.Background()
		change := func(c node.Change) func() error {
			return func() error { return errorOf(g.ChangeMembership(ctx, c, nil)) }
		}
		read := func(level node.ReadLevel) func() error {
			return func() error { return errorOf(g.Read(ctx, nil, level)) }
		}
		calls := []struct {
			name string
			call func() error
			want error
		}{
			{"Drain", func() error { return n.Drain(ctx) }, node.ErrTransferFailed},
			{"transfer to itself", func() error { return g.TransferLeadership(ctx, 1) }, nil},
			{"transfer to the learner", func() error { return g.TransferLeadership(ctx, 2) }, node.ErrInvalidChange},
			{"transfer to no member", func() error { return g.TransferLeadership(ctx, 0) }, node.ErrInvalidChange},
			{"remove itself", change(node.Change{Remove: []uint64{1}}), node.ErrInvalidChange},
			{"demote itself", change(node.Change{Learn: c.options.Members}), node.ErrInvalidChange},
			{"promote no member", change(node.Change{Promote: []uint64{3}}), node.ErrInvalidChange},
			{"remove no member", change(node.Change{Remove: []uint64{3}}), nil},
			{"remove the learner", change(node.Change{Remove: []uint64{2}}), nil},
			{"add itself", change(node.Change{Add: c.options.Members}), nil},
			{"replace itself", change(node.Change{Add: c.options.Members, Remove: []uint64{1}}), node.ErrInvalidChange},
			{"WaitReady", func() error { return g.WaitReady(ctx) }, nil},
			{"Propose", func() error { return errorOf(g.Propose(ctx, number(1))) }, nil},
			{"linearizable read", read(node.Linearizable), nil},
			{"lease read", read(node.Lease), nil},
			{"stale read", read(node.Stale(time.Nanosecond)), nil},
			{"CatchUp", func() error { return g.CatchUp(ctx) }, nil},
			{"OpenSession", func() error { return errorOf(g.OpenSession(ctx)) }, nil},
			{"CloseSession", func() error { return g.CloseSession(ctx, 99) }, nil},
			{"Snapshot", func() error { return errorOf(g.Snapshot(ctx)) }, nil},
			{"OpenSnapshot", func() error {
				r, err := g.OpenSnapshot(ctx)
				if err != nil {
					return err
				}
				return r.Close()
			}, nil},
			{"CreateGroup", func() error { return n.CreateGroup(ctx, 2) }, nil},
			{"Catalog", func() error { return errorOf(n.Catalog(ctx)) }, nil},
			{"RemoveGroup", func() error { return n.RemoveGroup(ctx, 2) }, nil},
		}

		ctx = background(t)
		for _, test := range calls {
			if err := test.call(); !errors.Is(err, test.want) || ctx.Err() != nil {
				t.Fatalf("%s: got %v, want %v before the timeout", test.name, err, test.want)
			}
		}
		c.stop(1)
		for _, test := range calls {
			if err := test.call(); err == nil || ctx.Err() != nil {
				t.Errorf("%s after Close: got %v, want an error before the timeout", test.name, err)
			}
		}
	})
}

func TestDrainTransfersTheGroupsThatHaveOtherVoters(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, withSums)
		if err := c.nodes[1].CreateGroup(background(t), 2); err != nil {
			t.Fatal(err)
		}
		c.change(1, node.Change{Add: []node.Member{c.join(2)}})
		c.ready()
		c.addTo(1, 2, 1) // node 1 leads group 2

		if err := c.nodes[1].Drain(background(t)); !errors.Is(err, node.ErrTransferFailed) {
			t.Errorf("got %v, want ErrTransferFailed for group 2", err)
		}
		if leader := c.leader(); leader != 2 {
			t.Errorf("node %d leads group 1, want node 2", leader)
		}
	})
}
