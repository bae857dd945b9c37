package transport_test

import (
	"testing"

	"github.com/connectraft/connect/transport"
)

func noStatus() []byte { return nil }

// A probe works across clusters, and does not register either node as a peer of the other.
func TestProbeOfAnotherCluster(t *testing.T) {
	virtual(t, func(t *testing.T) {
		a, b := startNode(t, 1), startNode(t, 2)
		want := transport.Identity{ClusterID: "other", NodeID: newReplica, Incarnation: 7}
		b.SetIdentity(want)
		if got, err := a.Probe(t.Context(), 2, b.address, noStatus); err != nil || got.Identity != want {
			t.Errorf("Probe = %+v, %v; want %+v", got, err, want)
		}
		if len(a.Stats())+len(b.Stats()) > 0 {
			t.Errorf("peers = %v and %v, want none", a.Stats(), b.Stats())
		}
		if _, err := a.Probe(t.Context(), 3, b.address, noStatus); err == nil {
			t.Error("a probe for member 3 accepted member 2")
		}
	})
}

// helloRecorder is a handler that passes on the handshakes that it receives.
type helloRecorder struct {
	transport.Handler
	hellos chan transport.Handshake
}

func (helloRecorder) Status(uint64) []byte { return nil }

func (h helloRecorder) CheckHandshake(received transport.Handshake) error {
	h.hellos <- received
	return nil
}

// A probe must not send a new identity with an old status, even if the node completes its bootstrap during the probe. The peer would
// adopt the cluster UUID without its creation time.
func TestProbeStatusMatchesIdentity(t *testing.T) {
	virtual(t, func(t *testing.T) {
		hellos := make(chan transport.Handshake, 1)
		a := startNode(t, 1)
		b := startNode(t, 2, func(o *transport.Options) { o.Handler = helloRecorder{o.Handler, hellos} })
		status := func() []byte {
			a.SetIdentity(transport.Identity{ClusterID: "later", NodeID: 1, Incarnation: 7})
			return []byte("test")
		}
		if _, err := a.Probe(t.Context(), 2, b.address, status); err != nil {
			t.Fatal(err)
		}
		if h := <-hellos; h.ClusterID != string(h.Status) {
			t.Errorf("cluster %q is sent with the status of %q", h.ClusterID, h.Status)
		}
	})
}
