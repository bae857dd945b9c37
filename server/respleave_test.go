package server_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// TestClientsThatGiveUp has a node without a majority, to which clients send a counter's increment. One of them waits, and
// gets an answer before client libraries give up. Another one leaves, and sends the command again when the majority is back.
func TestClientsThatGiveUp(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		for _, cfg := range configs {
			cfg.Limits.RequestTimeout = config.Default().Limits.RequestTimeout
		}
		servers := serveAll(t, configs, countersOfGroups)
		stays := int(servers[0].Node().Group(1).Leader() % 3) // a follower
		leaveAlone(t, servers, stays)
		address := configs[stays].Self().Client
		waits, begun := dialAt(t, address), time.Now()
		waits.send("incr waits\r\n")
		leaves := dialAt(t, address)
		leaves.send("incr leaves\r\n")
		if err := leaves.conn.Close(); err != nil {
			t.Fatal(err)
		}
		const limit = 3 * time.Second // of the library that gives up first
		if answer := waits.line(); !strings.Contains(answer, "not applied") || time.Since(begun) >= limit {
			t.Errorf("after %v: %s, want in less than %v that it is not applied", time.Since(begun), answer, limit)
		}
		serveAll(t, slices.Delete(configs, stays, stays+1), countersOfGroups)
		awaitReady(t, servers[stays])
		dialAt(t, address).expect("incr leaves\r\nget waits\r\n", ":1", ":0")
	})
}

// muse is a shelf with a write that takes long.
type muse struct{ shelf }

func (m *muse) Apply(meta statemachine.Meta, command server.Command) (any, error) {
	time.Sleep(300 * time.Millisecond)
	return m.shelf.Apply(meta, command)
}

// TestClientThatReadsSlowly takes its time for the answers to large reads. The write after them has the time of any
// other one.
func TestClientThatReadsSlowly(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, func() server.Service {
			return server.RESP(new(muse), server.Write("incr", 1), server.Read("large", 1))
		}, "[limits]\nrequest_timeout = \"3s\"\n")
		waitReady(t, cfg)
		c := dial(t, cfg)
		const reads = 32
		c.send(strings.Repeat("large\r\n", reads) + "incr\r\n")
		for range reads {
			time.Sleep(100 * time.Millisecond)
			c.line()
			c.line()
		}
		c.expect("", ":1")
	})
}

// TestReadOfAClientThatSendsNoMore has a client that ends its side of the connection and waits for the answer to a
// read, as "echo get | nc -N" does. The state machine is busy meanwhile.
func TestReadOfAClientThatSendsNoMore(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, func() server.Service {
			return server.RESP(new(muse), server.Write("incr", 1), server.Read("get", 1))
		}, "")
		waitReady(t, cfg)
		writes, reads := dial(t, cfg), dial(t, cfg)
		writes.send("incr\r\n")
		time.Sleep(10 * time.Millisecond)
		reads.send("get\r\n")
		reads.closeWrite()
		if answer := reads.line(); answer != ":1" {
			t.Error(answer)
		}
		reads.expectEnd()
	})
}

func countersOfGroups() server.Service {
	return server.RESPGroups(func(uint64) (statemachine.StateMachine[server.Command, any], error) {
		return &counters{map[string]int64{}}, nil
	}, server.Write("incr", 2), server.Read("get", 2))
}
