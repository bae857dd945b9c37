package transport_test

import (
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/transport"
)

// newDisk is a new replica of member 2.
var newDisk = replicaid.New(2, 1<<20)

// sought is a handler that keeps the last call of PeerSeeks.
type sought struct {
	*told
	last atomic.Pointer[[3]uint64]
}

func (h *sought) PeerSeeks(peer, incarnation, replica uint64) {
	h.last.Store(&[3]uint64{peer, incarnation, replica})
}

func (h *sought) handles(o *transport.Options) {
	h.told = &told{recorder: o.Handler.(*recorder)}
	o.Handler = h
}

func knows(n *testNode, peer uint64) bool { return statsOf(n, peer).ID == peer }

// A running node goes on under a new id. Its peer meets a new node, and keeps dialling the one that it was told of.
func TestBeginLife(t *testing.T) {
	virtual(t, func(t *testing.T) {
		a, b := startPair(t)
		b.BeginLife(newDisk, 7)
		waitConnected(t, a, newDisk)
		waitConnected(t, b, 1)
		waitFor(t, "the initial replica to be refused", func() bool {
			return strings.Contains(statsOf(a, 2).LastError, "node 2 has an unexpected replica ID")
		})
		a.SendRaft(2, 1, []*raftpb.Message{heartbeat(1, 2)})
		a.SendRaft(newDisk, 1, []*raftpb.Message{heartbeat(1, newDisk)})
		b.SendRaft(1, 1, []*raftpb.Message{heartbeat(newDisk, 1)})
		time.Sleep(patience) // of the virtual clock
		if got := a.raftArrivals(); len(got) != 1 || got[0].from != newDisk {
			t.Errorf("node 1 has got %v, want one message of the new replica", got)
		}
		if got := b.raftArrivals(); len(got) != 1 || got[0].message.GetTo() != newDisk {
			t.Errorf("the new replica has got %v, want only the message that is meant for it", got)
		}
		if _, incarnation := a.arrivals(newDisk); incarnation != 7 || !knows(a, 2) || statsOf(a, 2).Connected {
			t.Errorf("the new replica has incarnation %d, and the first one is %+v", incarnation, statsOf(a, 2))
		}
		if lines := append(a.log.lines(strconv.FormatUint(newDisk, 10)), b.log.lines("rejected peer connection")...); len(lines) > 0 {
			t.Errorf("the logs have the id of a replica, or warn of the refusal: %q", lines)
		}
	})
}

// A node that knows only the member's number is refused. The two connect, unless the new replica does not admit that node.
func TestDialForAnotherReplica(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var h sought
		a, b := startNode(t, 1), startNode(t, newDisk, h.handles)
		h.closed.Store(true)
		a.SetPeer(2, b.address)
		waitFor(t, "a refusal", func() bool { return statsOf(a, 2).LastError != "" })
		if knows(b, 1) || h.last.Load() != nil {
			t.Fatal("a node that is not admitted was learned of")
		}
		h.closed.Store(false)
		waitConnected(t, a, newDisk)
		waitConnected(t, b, 1)
		waitFor(t, "the next dial for the initial replica", func() bool { return h.last.Load() != nil })
		if got := h.last.Load(); *got != [3]uint64{1, 101, 2} {
			t.Errorf("the handler was told %v, want that node 1 with incarnation 101 seeks replica 2", got)
		}
	})
}

// A node without a disk has a new replica at each start. Those that a peer has only learned of leave nothing behind.
func TestLearnedReplicaIsForgotten(t *testing.T) {
	virtual(t, func(t *testing.T) {
		a, b := startNode(t, 1), startNode(t, 2)
		b.SetPeer(1, a.address)
		waitConnected(t, a, 2)
		b.BeginLife(newDisk, 7)
		waitConnected(t, a, newDisk)
		next := replicaid.New(2, 2<<20)
		b.BeginLife(next, 9)
		waitConnected(t, a, next)
		waitFor(t, "the replica before to be forgotten", func() bool { return !knows(a, newDisk) })
	})
}

func TestForgottenPeerMayDialAgain(t *testing.T) {
	virtual(t, func(t *testing.T) {
		a, b := startNode(t, 1), startNode(t, 2)
		a.SetPeer(2, nowhere)
		a.ForgetPeer(2)
		if err := a.Send(2, 1, 1, nil); !errors.Is(err, transport.ErrUnknownPeer) {
			t.Errorf("a frame to a forgotten peer: %v", err)
		}
		b.SetPeer(1, a.address)
		waitConnected(t, a, 2)
	})
}

func TestReplicasOfOneMemberDoNotTalk(t *testing.T) {
	virtual(t, func(t *testing.T) {
		first, later := startNode(t, 2), startNode(t, newDisk)
		later.SetPeer(2, first.address)
		first.SetPeer(newDisk, later.address)
		if knows(later, 2) || knows(first, newDisk) {
			t.Fatal("a node dials another replica of its member")
		}
		first.SetPeer(3, later.address)
		waitFor(t, "a refusal", func() bool { return strings.Contains(statsOf(first, 3).LastError, "both have id 2") })
	})
}

// A new replica proves who it is with the certificate of its member, and with no other one.
func TestCertificatesNameMembers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		ca := newAuthority(t)
		a, b := startSecurePair(t, []nodeOption{ca.asNode(t, 1)}, []nodeOption{ca.asNode(t, 2)})
		b.BeginLife(newDisk, 7)
		waitConnected(t, a, newDisk)
		waitConnected(t, b, 1)
		other := startNode(t, replicaid.New(3, 1<<20), ca.asNode(t, 2))
		other.SetPeer(1, a.address)
		waitFor(t, "a refusal", func() bool { return strings.Contains(statsOf(other, 1).LastError, "want connect://test/node/3") })
		if knows(a, other.id) {
			t.Error("a replica of member 3 was taken with the certificate of member 2")
		}
	})
}
