package client_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/statemachine"
)

// TestNodeThatIsCutOffFromTheOthers asks a node that lives and answers nothing that needs the others: reads and
// writes of sessions are answered by another node, long before the first one gives them up.
func TestNodeThatIsCutOffFromTheOthers(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		l := nettest.Listen(t)
		var served sync.WaitGroup
		served.Go(func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				served.Go(func() {
					defer conn.Close()
					_ = wire.ReadPreamble(conn)
					for {
						f, err := wire.ReadFrame(conn, 1<<20)
						if err != nil {
							return
						}
						if f.Group == wire.ProbeGroup {
							f = wire.Frame{ID: f.ID, Kind: wire.Reply, Status: wire.NoGroup}
							_, _ = conn.Write(wire.AppendFrame(nil, f))
						}
					}
				})
			}
		})
		t.Cleanup(func() {
			_ = l.Close()
			served.Wait()
		})
		table := &sessions{answer: echo}
		c := open(t, &node{address: l.Addr().String()}, serve(t, table.serve))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // the first node has waitMax
		defer cancel()
		s, err := c.OpenSession(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Do(ctx, []byte("x")); err != nil {
			t.Error(err)
		}
		if _, err := c.Read(ctx, []byte("x")); err != nil {
			t.Error(err)
		}
	})
}

// The first node responds to probes but completes no write. All started writes move to the second node after one hedging delay.
func TestStartIsHedged(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		g := newTable(nil)
		cutOff := serve(t, func(number int, request wire.Frame) wire.Frame {
			if request.Kind == wire.Write {
				return wire.Frame{Status: noReply}
			}
			return g.serve(number, request)
		})
		c := open(t, cutOff, serve(t, g.serve))
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		var started []statemachine.Pending
		for i := range 10 {
			started = append(started, c.Start(ctx, command(i)))
		}
		for i, p := range started {
			if _, err := p.Wait(ctx); err != nil {
				t.Fatalf("write %d: %v", i, err)
			}
		}
		g.want(t, 10, 1, 1)
	})
}
