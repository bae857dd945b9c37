package transport_test

import (
	"context"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/transport"
)

func TestFlushNeitherWaitsNorReorders(t *testing.T) {
	ca := newAuthority(t)
	t.Run("TCP", func(t *testing.T) { flushMuch(t, nil, nil) })
	t.Run("TLS", func(t *testing.T) { flushMuch(t, []nodeOption{ca.asNode(t, 1)}, []nodeOption{ca.asNode(t, 2)}) })
}

// flushMuch has two goroutines send to a peer that does not read, far more than its socket takes, and then lets it
// read. first and second are options of the nodes.
func flushMuch(t *testing.T, first, second []nodeOption) {
	const each = 4000
	reads := make(chan struct{})
	var mu sync.Mutex
	next := map[uint64]uint64{}
	wrong, arrived := 0, 0
	a := startNode(t, 1, first...)
	b := startNode(t, 2, append(second, func(o *transport.Options) {
		o.Handler.(*recorder).onRaft = func(_, group uint64, messages []*raftpb.Message) {
			<-reads
			mu.Lock()
			defer mu.Unlock()
			for _, m := range messages {
				if m.GetIndex() != next[group] {
					wrong++
				}
				next[group]++
				arrived++
			}
		}
	})...)
	a.SetPeer(2, b.address)
	waitConnected(t, a, 2)

	var senders sync.WaitGroup
	for group := range uint64(2) {
		senders.Go(func() {
			for i := range uint64(each) {
				a.SendRaft(2, group, []*raftpb.Message{appendMessage(1, 2, i, make([]byte, 4<<10))})
			}
		})
	}
	sent := make(chan struct{})
	go func() {
		senders.Wait()
		close(sent)
	}()
	select {
	case <-sent:
	case <-time.After(patience):
		t.Error("flushes wait for a peer that does not read")
	}
	close(reads)
	waitFor(t, "everything to arrive", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return arrived == 2*each
	})
	if wrong > 0 {
		t.Errorf("%d messages arrived out of order", wrong)
	}
}

// slowRaw is a connection whose writes without waiting return only when the test says so.
type slowRaw struct {
	noDeadlineConn
	written, proceed chan struct{}
}

func (c *slowRaw) SyscallConn() (syscall.RawConn, error) {
	raw, err := c.TCPConn.SyscallConn()
	return slowRawConn{raw, c}, err
}

type slowRawConn struct {
	syscall.RawConn
	conn *slowRaw
}

func (r slowRawConn) Write(f func(fd uintptr) bool) error {
	err := r.RawConn.Write(f)
	r.conn.written <- struct{}{}
	<-r.conn.proceed
	return err
}

// startSlow starts a node whose flushes wait for proceed after they have written, and say so before.
func startSlow(t *testing.T) (a *testNode, written, proceed chan struct{}) {
	if runtime.GOOS == "windows" {
		t.Skip("a flush never writes to the socket on Windows, which has no nonblocking write in Go")
	}

	written, proceed = make(chan struct{}, 100), make(chan struct{})
	a = startNode(t, 1, func(o *transport.Options) {
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, t, address)
			if err != nil {
				return nil, err
			}
			return &slowRaw{conn.(noDeadlineConn), written, proceed}, nil
		}
	})
	return a, written, proceed
}

// holdFlush sends a message to node 2 until a flush has written it and waits for proceed. A flush leaves the writing to
// the lane's goroutine while that sends a ping.
func holdFlush(a *testNode, written chan struct{}, m *raftpb.Message) (flush *sync.WaitGroup) {
	flush = new(sync.WaitGroup)
	var held atomic.Bool
	flush.Go(func() {
		for !held.Load() {
			a.SendRaft(2, 1, []*raftpb.Message{m})
		}
	})
	<-written
	held.Store(true)
	return flush
}

// waitLanes waits until all nodes together run so many lanes.
func waitLanes(t *testing.T, what string, lanes int) {
	t.Helper()
	waitFor(t, what, func() bool { return transport.GoroutinesIn("(*lane).run") == lanes })
}

// TestFlushWhileTheConnectionEnds has a connection end between the write of a flush and its account:
// the next connection begins with an empty queue, not with less than that.
func TestFlushWhileTheConnectionEnds(t *testing.T) {
	a, written, proceed := startSlow(t)
	b := startNode(t, 2)
	a.SetPeer(2, b.address)
	waitConnected(t, a, 2)

	flush := holdFlush(a, written, appendMessage(1, 2, 1, make([]byte, 1000)))
	b.Reconnect(1)
	waitFor(t, "the lane to wait for the flush", func() bool {
		return transport.GoroutinesIn("(*laneWriter).stop")+transport.GoroutinesIn("(*laneWriter).ping", "(*Mutex).Lock") > 0
	})
	close(proceed)
	flush.Wait()
	waitFor(t, "PeerUp", func() bool { times, _ := a.arrivals(2); return times >= 2 })
	waitFor(t, "what was sent", func() bool { return statsOf(a, 2).QueueBytes <= 0 })
	if queued := statsOf(a, 2).QueueBytes; queued != 0 {
		t.Errorf("%d bytes are queued", queued)
	}
}

// TestPeerUpOfAPeerThatWasRemoved removes a peer and names it again. The old connection ends after the new
// ones are there, and before the handler has heard of them.
func TestPeerUpOfAPeerThatWasRemoved(t *testing.T) {
	a, written, proceed := startSlow(t)
	b := startNode(t, 2)
	a.SetPeer(2, b.address)
	waitFor(t, "PeerUp", func() bool { times, _ := a.arrivals(2); return times == 1 })

	waitLanes(t, "two lanes in each direction", 4)
	flush := holdFlush(a, written, heartbeat(1, 2))
	a.RemovePeer(2)
	waitLanes(t, "the other old lane to end", 3)
	a.recorder.mu.Lock() // the handler is slow
	a.SendRaft(99, 1, []*raftpb.Message{heartbeat(1, 99)})
	a.SetPeer(2, b.address)
	waitConnected(t, a, 2)
	close(proceed)
	flush.Wait()
	waitLanes(t, "the old lane to end", 4)
	a.recorder.mu.Unlock()
	waitFor(t, "PeerUp", func() bool { times, _ := a.arrivals(2); return times == 2 })
}
