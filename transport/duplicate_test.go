package transport_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/transport"
)

func sameDirectory(o *transport.Options) { o.Incarnation = 7 }

// A second node with a connected peer's identity is rejected. If the conflict persists, it stops retrying.
func TestDuplicateIdentity(t *testing.T) {
	for name, test := range map[string]struct {
		overlap    time.Duration
		isAdmitted bool
	}{"the peer has moved": {9 * time.Second, true}, "the peer was cloned": {20 * time.Second, false}} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				a, original := startPair(t, sameDirectory)
				second := startNode(t, 2, sameDirectory)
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

// An operator rehearses a move with a copy of a member, and then moves the member to the same address.
func TestPeerMovesToAddressOfItsDuplicate(t *testing.T) {
	virtual(t, func(t *testing.T) {
		a, original := startPair(t, sameDirectory)
		startAtNewAddress := func() *testNode {
			n := startNode(t, 2, sameDirectory, func(o *transport.Options) { o.Address = nowhere })
			n.SetPeer(1, a.address)
			return n
		}
		trial := startAtNewAddress()
		time.Sleep(20 * time.Second)
		if s := statsOf(trial, 1); !strings.Contains(s.LastError, "duplicate member") {
			t.Fatalf("stats = %+v, want a duplicate member error", s)
		}
		trial.Close()
		original.Close()
		waitConnected(t, startAtNewAddress(), 1)
	})
}

// A restarted peer is admitted once the stale connection from before its power failure times out, even if a stalled handler delays that.
func TestStaleConnectionIsNotADuplicate(t *testing.T) {
	for _, stall := range []time.Duration{0, 20 * time.Second} {
		t.Run(stall.String(), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				network := newMemoryNetwork()
				a := startNodeOn(t, 1, network.listen("a"), onNetwork(network))
				a.onRequest = func(uint64, uint64, transport.Kind, []byte) { time.Sleep(stall) }
				a.SetPeer(2, nowhere)
				old, err := network.dial(t.Context(), "a")
				if err != nil {
					t.Fatal(err)
				}
				defer old.Close()
				go io.Copy(io.Discard, old)
				h := helloTo(a, 2, 1)
				h.incarnation = 7
				old.Write(h.bytes())
				old.Write(rawFrame(2, 1, 1, nil))
				time.Sleep(time.Second)
				moved := startNodeOn(t, 2, network.listen("new"), onNetwork(network), sameDirectory)
				moved.SetPeer(1, "a")
				time.Sleep(stall + time.Second)
				if s := statsOf(moved, 1); s.Connected {
					t.Fatalf("admitted while the previous connection is open: %+v", s)
				}
				waitConnected(t, moved, 1)
			})
		})
	}
}
