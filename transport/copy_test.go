package transport_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/transport"
)

// A second node with the identity of a peer is refused while the peer is connected. If that lasts, it stays refused.
func TestSecondNodeWithOneIdentity(t *testing.T) {
	for name, test := range map[string]struct {
		overlap    time.Duration
		isAdmitted bool
	}{"the peer has moved": {9 * time.Second, true}, "it is a copy": {20 * time.Second, false}} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				same := func(o *transport.Options) { o.Incarnation = 7 }
				a, original := startPair(t, same)
				second := startNode(t, 2, same)
				second.SetPeer(1, a.address)
				time.Sleep(test.overlap)
				if s := statsOf(second, 1); s.Connected || a.losses(2) > 0 {
					t.Fatalf("the second node has displaced the first: %+v", s)
				}
				original.Close()
				time.Sleep(5 * time.Second)
				if s := statsOf(second, 1); s.Connected != test.isAdmitted {
					t.Errorf("after the first node has stopped: %+v", s)
				}
			})
		})
	}
}
