package server_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type byteCount struct{ Bytes int }

func newByteCount() *byteCount { return new(byteCount) }

var countBytes = statemachine.Write("count", func(s *byteCount, _ statemachine.Meta, value []byte) (int, error) {
	s.Bytes += len(value)
	return s.Bytes, nil
})

func TestSlowReadIsNotRetriedOnAnotherNode(t *testing.T) {
	fulltest.Only(t)
	for name, test := range map[string]struct {
		first                   int // the client's first node, counted from the leader
		duration, serverTimeout time.Duration
		want                    error
	}{
		"slow on the leader":   {0, 8 * time.Second, 10 * time.Second, nil},
		"slow on a follower":   {1, 8 * time.Second, 10 * time.Second, nil},
		"the client times out": {0, time.Hour, 20 * time.Second, client.ErrUnavailable},
		"the server times out": {1, time.Hour, 5 * time.Second, client.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				var executions atomic.Int32
				slow := statemachine.Read("slow", func(*byteCount, int) (int, error) {
					executions.Add(1)
					select {
					case <-time.After(test.duration):
					case <-t.Context().Done():
					}
					return 0, nil
				})
				cluster := servertest.Start(t, server.Typed(newByteCount, countBytes, slow), 3,
					func(c *config.Config) { c.Limits.RequestTimeout = test.serverTimeout })
				first := (int(cluster.Servers[0].Node().Group(1).Leader()) - 1 + test.first) % 3
				cluster.Members[0], cluster.Members[first] = cluster.Members[first], cluster.Members[0]
				c := cluster.Client(nettest.Dialer(t))
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if _, err := slow.Call(ctx, c, 0); !errors.Is(err, test.want) || executions.Load() != 1 {
					t.Errorf("got %v after %d executions, want %v after 1", err, executions.Load(), test.want)
				}
				if _, err := countBytes.Call(t.Context(), c, nil); err != nil {
					t.Errorf("the next write: %v", err)
				}
			})
		})
	}
}

// The network path to the leader silently drops data. A large write must fail over, although its size extends the connection's timeout and
// the other nodes still report the same leader.
func TestLargeWritesFailOverFromDeadPath(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cluster := servertest.Start(t, server.Typed(newByteCount, countBytes), 3)
		leader := cluster.Members[cluster.Servers[0].Node().Group(1).Leader()-1]
		c, total := cluster.Client(nettest.Dialer(t)), 0
		write := func(size int, limit time.Duration) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			total += size
			if got, err := countBytes.Call(ctx, c, make([]byte, size)); err != nil || got != total {
				t.Fatalf("got %d, %v, want %d", got, err, total)
			}
		}
		write(1, 5*time.Second)
		time.Sleep(time.Second) // the client identifies the leader
		nettest.Network(t).Drop(func(p memnet.Packet) bool { return !p.IsPeer() && p.To == leader.ID && len(p.Data) > 0 })
		write(700<<10, 4*time.Second)
		write(700<<10, time.Second)
	})
}
