package transport_test

import (
	"testing"

	"github.com/connectraft/connect/transport"
)

// A probe crosses between two clusters, and makes neither node a peer of the other.
func TestProbeOfAnotherCluster(t *testing.T) {
	virtual(t, func(t *testing.T) {
		a, b := startNode(t, 1), startNode(t, 2)
		want := transport.Identity{ClusterID: "other", NodeID: newDisk, Incarnation: 7}
		b.SetIdentity(want)
		if got, err := a.Probe(t.Context(), 2, b.address, nil); err != nil || got.Identity != want {
			t.Errorf("the probe returns %+v, %v; want %+v", got, err, want)
		}
		if len(a.Stats())+len(b.Stats()) > 0 {
			t.Errorf("the nodes have the peers %v and %v", a.Stats(), b.Stats())
		}
		if _, err := a.Probe(t.Context(), 3, b.address, nil); err == nil {
			t.Error("member 2 is taken for member 3")
		}
	})
}
