package transport_test

import (
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/transport"
)

// TestTheEarlierGenerationIsNamed has the same line on both sides, whoever dials.
func TestTheEarlierGenerationIsNamed(t *testing.T) {
	first := generation.New("")
	second := generation.New(first)
	of := func(g generation.ID) nodeOption {
		return func(o *transport.Options) { o.ClusterID = g.Identity(o.ClusterID) }
	}
	old, living := startNode(t, 1, of(first)), startNode(t, 2, of(second))
	old.SetPeer(2, living.address)
	living.SetPeer(1, old.address)
	const why = "was restored or recovered without node 1"
	waitFor(t, "the reason on both sides", func() bool {
		return len(old.log.lines("rejected peer connection", why)) == 1 && len(old.log.lines("peer not connected", why)) == 1 &&
			len(living.log.lines("rejected peer connection", why)) == 1 && len(living.log.lines("peer not connected", why)) == 1
	})
	if statsOf(old, 2).Connected || statsOf(living, 1).Connected {
		t.Error("nodes of two generations are connected")
	}
}

// TestCertificatesOutliveARecovery checks that nodes of a restored or recovered cluster connect with their old certificates.
func TestCertificatesOutliveARecovery(t *testing.T) {
	ca, g := newAuthority(t), generation.New("")
	later := func(o *transport.Options) { o.ClusterID = g.Identity(o.ClusterID) }
	a, b := startSecurePair(t, []nodeOption{ca.asNode(t, 1), later}, []nodeOption{ca.asNode(t, 2), later})
	waitConnected(t, a, 2)
	waitConnected(t, b, 1)
}

// joiner goes over to every cluster that it hears of, up to some number.
type joiner struct {
	*recorder
	left atomic.Int64
}

func (j *joiner) AdoptCluster(string) bool { return j.left.Add(-1) >= 0 }

// TestAdoptedClusterCountsForAllPeers has a node find its cluster by dialling a member and by being dialled.
func TestAdoptedClusterCountsForAllPeers(t *testing.T) {
	in := func(cluster string) nodeOption { return func(o *transport.Options) { o.ClusterID = cluster } }
	for _, dials := range []bool{true, false} {
		before, member := startNode(t, 1, in("before")), startNode(t, 2, in("now"))
		j := &joiner{recorder: newRecorder()}
		node := startNode(t, 3, in("before"), func(o *transport.Options) { o.Handler = j })
		node.SetPeer(1, before.address)
		waitFor(t, "the peer of before", func() bool { return statsOf(node, 1).Connected })
		j.left.Store(1)
		if dials {
			node.SetPeer(2, member.address)
		} else {
			member.SetPeer(3, node.address)
		}
		waitFor(t, "the member", func() bool { return statsOf(node, 2).Connected && statsOf(member, 3).Connected })
		waitFor(t, "the end of what was before", func() bool {
			return !statsOf(node, 1).Connected && !statsOf(before, 3).Connected
		})
	}
}
