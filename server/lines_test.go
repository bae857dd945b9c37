package server_test

import (
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// slowCounter takes as long for a command as somebody lets it.
type slowCounter struct {
	counter
	release <-chan struct{}
}

func (c *slowCounter) Apply(m statemachine.Meta, command server.Command) (any, error) {
	<-c.release
	return c.counter.Apply(m, command)
}

// TestSlowGroupHoldsUpNoOther uses two groups over one connection while the machine of one stands still.
func TestSlowGroupHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		release := make(chan struct{})
		let := sync.OnceFunc(func() { close(release) })
		s, cfg := open(t, func() server.Service {
			return server.RESPGroups(
				func(group uint64) (statemachine.StateMachine[server.Command, any], error) {
					if group == 2 {
						return &slowCounter{release: release}, nil
					}
					return new(counter), nil
				},
				server.Write("incr", 1), server.Read("get", 1))
		}, "")
		t.Cleanup(let) // before the server closes
		createGroup(t, s, openClient(t, cfg.Self().Client), 2)
		raw := frames(t, cfg.Self().Client)
		slow := wire.Frame{ID: 500, Kind: wire.Write, Payload: client.Command("incr"), Request: wire.Request{Group: 2}}
		raw.send(slow)
		settle() // the machine stands still
		const reads = 300
		slow.Kind, slow.Payload = wire.Read, client.Command("get")
		for range reads {
			for _, level := range []wire.Level{wire.Linearizable, wire.Lease} {
				slow.ID, slow.Level = slow.ID+1, level
				raw.send(slow)
			}
		}
		// No answer tells how large the next ones are. So the server reads on in steps of 20 ms, and takes 16 reads or more with each.
		begun, limit := time.Now(), 2*reads/16*20*time.Millisecond+50*time.Millisecond
		for _, f := range []wire.Frame{
			{Kind: wire.Write, Payload: client.Command("incr")},
			{Kind: wire.Read, Payload: client.Command("get")},
			{Kind: wire.Read, Payload: client.Command("get"), Request: wire.Request{Level: wire.Lease}},
			{Kind: wire.Read, Payload: client.Command("get"), Request: wire.Request{Level: wire.Stale}},
			{Kind: wire.OpenSession},
		} {
			f.ID = 1
			raw.send(f)
			if reply := raw.receive(); reply.ID != f.ID || reply.Status != wire.OK || time.Since(begun) > limit {
				t.Errorf("kind %v, level %v: %v %q after %v", f.Kind, f.Level, reply.Status, reply.Payload,
					time.Since(begun))
			}
		}
		let()
		for range 2*reads + 1 {
			if f := raw.receive(); f.Status != wire.OK {
				t.Fatalf("request %d: %v %q", f.ID, f.Status, f.Payload)
			}
		}
	})
}

// TestReadsThatWaitHoldUpNoOther asks a node without a leader for what it does not have yet, and then for what it has.
func TestReadsThatWaitHoldUpNoOther(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThreeOf(t, countersOfGroups)
		leaveAlone(t, servers, 0)
		c := frames(t, configs[0].Self().Client)
		read := func(level wire.Level, bound uint64) wire.Frame {
			c.next++
			return wire.Frame{ID: c.next, Kind: wire.Read, Payload: client.Command("get", "n"),
				Request: wire.Request{Level: level, Bound: bound}}
		}
		c.send(read(wire.AtLeast, 1<<40))
		c.send(read(wire.Stale, 1))
		for _, f := range []wire.Frame{read(wire.AtLeast, 1), read(wire.Stale, 0)} {
			c.send(f)
			if reply := c.receive(); reply.ID != f.ID || reply.Status != wire.OK {
				t.Errorf("got the answer %v to request %d, want that to %d", reply.Status, reply.ID, f.ID)
			}
		}
		kill(t, servers[0]) // a farewell would wait for the first two reads
	})
}

// TestSessionsOpenTogether has one connection open many sessions at once. They share entries of the log.
func TestSessionsOpenTogether(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, counterService, "")
		waitReady(t, cfg)
		c, group := openClient(t, cfg.Self().Client), s.Node().Group(1)
		const sessions = 500
		before := group.Status().Commit
		var all sync.WaitGroup
		for range sessions {
			all.Go(func() {
				if _, err := c.OpenSession(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if entries := group.Status().Commit - before; entries >= sessions {
			t.Errorf("%d sessions took %d entries", sessions, entries)
		}
	})
}
