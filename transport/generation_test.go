package transport_test

import (
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/transport"
)

// Both sides log which node has the earlier generation, regardless of which one dials.
func TestGenerationMismatchIsLogged(t *testing.T) {
	first := generation.New("")
	second := generation.New(first)
	withGeneration := func(g generation.ID) nodeOption {
		return func(o *transport.Options) { o.ClusterID = g.Identity(o.ClusterID) }
	}
	old, current := startNode(t, 1, withGeneration(first)), startNode(t, 2, withGeneration(second))
	old.SetPeer(2, current.address)
	current.SetPeer(1, old.address)
	const reason = "was restored or recovered without node 1"
	waitFor(t, "the reason on both sides", func() bool {
		return len(old.log.lines("rejected peer connection", reason)) == 1 && len(old.log.lines("peer not connected", reason)) == 1 &&
			len(current.log.lines("rejected peer connection", reason)) == 1 && len(current.log.lines("peer not connected", reason)) == 1
	})
	if statsOf(old, 2).Connected || statsOf(current, 1).Connected {
		t.Error("nodes of two generations are connected")
	}
}

// TestCertificatesRemainValidAfterRecovery checks that nodes of a restored or recovered cluster connect with their old certificates.
func TestCertificatesRemainValidAfterRecovery(t *testing.T) {
	ca, g := newAuthority(t), generation.New("")
	later := func(o *transport.Options) { o.ClusterID = g.Identity(o.ClusterID) }
	a, b := startSecurePair(t, []nodeOption{ca.asNode(t, 1), later}, []nodeOption{ca.asNode(t, 2), later})
	waitConnected(t, a, 2)
	waitConnected(t, b, 1)
}

// joiner is a handler that adopts any cluster ID, a limited number of times.
type joiner struct {
	*recorder
	remaining atomic.Int64
}

func (j *joiner) AdoptCluster(string) bool { return j.remaining.Add(-1) >= 0 }

// A node adopts a cluster ID from an outgoing or an incoming connection. The new ID then applies to all peers.
func TestAdoptedClusterAppliesToAllPeers(t *testing.T) {
	inCluster := func(cluster string) nodeOption { return func(o *transport.Options) { o.ClusterID = cluster } }
	for _, dials := range []bool{true, false} {
		before, member := startNode(t, 1, inCluster("before")), startNode(t, 2, inCluster("now"))
		j := &joiner{recorder: newRecorder()}
		node := startNode(t, 3, inCluster("before"), func(o *transport.Options) { o.Handler = j })
		node.SetPeer(1, before.address)
		waitFor(t, "a connection to the old cluster", func() bool { return statsOf(node, 1).Connected })
		j.remaining.Store(1)
		if dials {
			node.SetPeer(2, member.address)
		} else {
			member.SetPeer(3, node.address)
		}
		waitFor(t, "a connection to the new cluster", func() bool { return statsOf(node, 2).Connected && statsOf(member, 3).Connected })
		waitFor(t, "disconnection from the old cluster", func() bool {
			return !statsOf(node, 1).Connected && !statsOf(before, 3).Connected
		})
	}
}
