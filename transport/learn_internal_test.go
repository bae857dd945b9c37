package transport

import (
	"context"
	"io"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

type noHandler struct{}

func (noHandler) HandleRaft(uint64, uint64, []*raftpb.Message) {}
func (noHandler) HandleRequest(uint64, uint64, Kind, []byte)   {}
func (noHandler) PeerLost(uint64)                              {}
func (noHandler) PeerUp(uint64, uint64)                        {}
func (noHandler) HandleSnapshot(context.Context, uint64, uint64, *raftpb.Message, int64, io.Reader) error {
	return nil
}

func newTransport(t *testing.T) *Transport {
	t.Helper()
	transport, err := New(Options{ClusterID: "test", NodeID: 1, Address: "127.0.0.1:1",
		Listener: new(net.TCPListener), Handler: noHandler{}})
	if err != nil {
		t.Fatal(err)
	}
	return transport
}

// TestPeerThatWasCopied has two nodes with the same id: one is where SetPeer says. The other one says hello while no lane is
// connected, and is dialled. As soon as the first one is heard, the lanes go there.
func TestPeerThatWasCopied(t *testing.T) {
	const right, wrong = "127.0.0.1:2", "127.0.0.1:3"
	transport := newTransport(t)
	transport.SetPeer(2, right)
	p := (*transport.peers.Load())[2]
	for i, address := range []string{right, wrong, right} {
		p.setAnnounced(address)
		if got := p.address(); got != address {
			t.Errorf("it is dialled at %s, and was just heard from %s", got, address)
		}
		for _, l := range p.lanes {
			isKicked := len(l.dialNow) > 0
			if isKicked != (i > 0) {
				t.Errorf("hello %d, from %s: a lane is made anew: %v", i, address, isKicked)
			}
			if isKicked {
				<-l.dialNow
			}
		}
	}
}

// TestPeerThatWasCopiedElsewhere runs two nodes with the same id, neither at the address that SetPeer was given. Each reconnects
// when the other one replaces its connection. The lanes must stay with the node they are connected to, or they would switch between
// the two for ever.
func TestPeerThatWasCopiedElsewhere(t *testing.T) {
	const one, other = "127.0.0.1:3", "127.0.0.1:4"
	transport := newTransport(t)
	transport.SetPeer(2, "127.0.0.1:2")
	p := (*transport.peers.Load())[2]
	p.setAnnounced(other)
	p.setAnnounced(one)
	for _, l := range p.lanes {
		<-l.dialNow // to where it was heard
	}
	p.laneConnected(laneUrgent, 1)
	for range 2 {
		p.setAnnounced(other)
		p.setAnnounced(one)
	}
	for _, l := range p.lanes {
		if len(l.dialNow) > 0 {
			t.Error("a lane is given up that was connected to one of two copies")
		}
	}
}

// TestSetPeerCountsMoreThanAHandshake has a peer that was not named yet dial again at the moment in which
// somebody names it: it is where SetPeer says, not where it says itself.
func TestSetPeerCountsMoreThanAHandshake(t *testing.T) {
	transport := newTransport(t)
	h := hello{node: 2, address: "127.0.0.1:2"}
	p, _, _ := transport.learn(h)
	var both sync.WaitGroup
	p.mu.Lock() // the handshake gets as far as the address
	both.Go(func() { transport.learn(h) })
	for deadline := time.Now().Add(time.Minute); GoroutinesIn("(*peer).setAddress") == 0; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatal("the handshake does not set the address")
		}
	}
	if transport.mu.TryLock() {
		transport.mu.Unlock()
		t.Error("a peer can be named while its handshake sets the address")
	}
	both.Go(func() { transport.SetPeer(2, "127.0.0.1:3") })
	p.mu.Unlock()
	both.Wait()
	if address := p.address(); address != "127.0.0.1:3" {
		t.Errorf("it is dialled at %s", address)
	}
}
