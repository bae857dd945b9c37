package shards

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestUnavailableShardDoesNotBlockOtherEffects(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	type relay struct {
		Outgoing  statemachine.Outbox[string]
		Delivered int
	}
	type message struct {
		From, To string
		Copies   int
	}
	nettest.Virtual(t, func(t *testing.T) {
		groups, available := shard.Groups(2), make(chan struct{})
		repair := sync.OnceFunc(func() { close(available) })
		defer repair()
		send := statemachine.Write("send", func(s *relay, m statemachine.Meta, a message) (int, error) {
			for range a.Copies {
				s.Outgoing.Add(m, a.To)
			}
			return 0, nil
		}).Key("From")
		receive := statemachine.Write("receive", func(_ *relay, m statemachine.Meta, _ string) (int, error) {
			if m.Group == groups[1] {
				<-available
			}
			return 0, nil
		}).Key()
		delivered := statemachine.Read("delivered", func(s *relay, _ string) (int, error) { return s.Delivered, nil }).Key()
		effect := statemachine.Effect("relay", func(s *relay) *statemachine.Outbox[string] { return &s.Outgoing },
			func(s *relay, _ statemachine.Meta, _ string, _ int, err error) {
				if err == nil {
					s.Delivered++
				}
			},
		).Bind(func(ctx context.Context, c statemachine.Caller, _, to string) (int, error) {
			return receive.Call(ctx, c, to)
		})
		c := start(t, server.Typed(func() *relay { return new(relay) }, send, receive, delivered, effect), 3, 2)
		healthy, unavailable := c.keyOf(groups[0]), c.keyOf(groups[1])
		for _, m := range []message{{healthy, healthy, 1}, {healthy, unavailable, 500}, {healthy, healthy, 1}} {
			if _, err := send.Call(t.Context(), c.Servers[0], m); err != nil {
				t.Fatal(err)
			}
			time.Sleep(500 * time.Millisecond) // virtual time
		}
		time.Sleep(4 * time.Second) // enough for a leadership transfer, but less than the timeout of the calls
		if n, err := delivered.Call(t.Context(), c.Servers[0], healthy); n != 2 {
			t.Errorf("%d messages were delivered, want 2: %v", n, err)
		}
		repair()
		c.await("all messages", func() bool { n, _ := delivered.Call(t.Context(), c.Servers[0], healthy); return n == 502 })
	})
}
