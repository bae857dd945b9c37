package client_test

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// TestSilentNodeIsLeft asks a node that takes requests and never answers, as one does that was stopped
// or cut off: its connection does not break. What can be sent twice is sent to another node.
func TestSilentNodeIsLeft(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		open := func(answer func(int, wire.Frame) wire.Frame) *client.Client {
			held := make(chan struct{})
			silent := serve(t, func(number int, request wire.Frame) wire.Frame {
				if request.Kind == wire.OpenSession {
					return answer(number, request)
				}
				<-held
				return wire.Frame{Status: hangUp}
			})
			t.Cleanup(func() { close(held) })
			c := openWith(t, client.Options{Timeout: time.Second,
				Addresses: []string{silent.address, serve(t, answer).address}})
			return c
		}
		ctx, cancel := context.WithTimeout(t.Context(), waitMax)
		defer cancel()
		if _, err := open(echo).Read(ctx, []byte("x")); err != nil {
			t.Errorf("read: %v", err)
		}
		table := &sessions{answer: echo}
		s, err := open(table.serve).OpenSession(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Do(ctx, []byte("x")); err != nil {
			t.Errorf("write in a session: %v", err)
		}
	})
}

// TestAbandonedRequestsAreBounded sends to a node that does not even read, and gives each request up soon:
// what was not sent does not pile up.
func TestAbandonedRequestsAreBounded(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		const requests, bytes, limit = 400, 256 << 10, 40 << 20
		l := nettest.Listen(t) // connections are made, and nothing reads
		defer l.Close()
		c := openWith(t, client.Options{Addresses: []string{l.Addr().String()}, Inflight: 16})
		payload := make([]byte, bytes)
		for range requests {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, _ = c.Write(ctx, payload)
			cancel()
		}
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		if m.HeapAlloc > limit {
			t.Errorf("%d MiB are in use for 16 requests of 256 KiB", m.HeapAlloc>>20)
		}
	})
}

// TestSlowNodeKeepsItsWrites asks a node that answers late, as all do without a leader. Reads that are
// given up sooner do not cost a write its answer.
func TestSlowNodeKeepsItsWrites(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		const timeout = 100 * time.Millisecond
		slow := serve(t, func(_ int, request wire.Frame) wire.Frame {
			time.Sleep(4 * timeout)
			return wire.Frame{Payload: request.Payload}
		})
		c := openWith(t, client.Options{Timeout: timeout, Addresses: []string{slow.address}})
		ctx, cancel := context.WithTimeout(t.Context(), waitMax)
		defer cancel()
		written := make(chan error, 1)
		go func() {
			_, err := c.Write(ctx, []byte("x"))
			written <- err
		}()
		for range 3 {
			_, _ = c.Read(t.Context(), []byte("y"))
		}
		if err := <-written; err != nil {
			t.Errorf("a write that had time: %v", err)
		}
	})
}
