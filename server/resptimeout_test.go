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

// Two clients send an increment to a node without a quorum. One waits, and gets an error before a client library would time out. The
// other disconnects, and retries once the quorum is back.
func TestWritesWithoutQuorumAreNotAppliedLater(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		for _, cfg := range configs {
			cfg.Limits.RequestTimeout = config.Default().Limits.RequestTimeout
		}
		servers := serveAll(t, configs, countersOfGroups)
		survivor := int(servers[0].Node().Group(1).Leader() % 3) // a follower
		leaveAlone(t, servers, survivor)
		address := configs[survivor].Self().Client
		waiting, start := dialAt(t, address), time.Now()
		waiting.send("incr waits\r\n")
		closing := dialAt(t, address)
		closing.send("incr leaves\r\n")
		if err := closing.conn.Close(); err != nil {
			t.Fatal(err)
		}
		const limit = 3 * time.Second // the shortest default timeout among client libraries
		if reply := waiting.line(); !strings.Contains(reply, "not applied") || time.Since(start) >= limit {
			t.Errorf("after %v: got %s, want a not-applied error within %v", time.Since(start), reply, limit)
		}
		serveAll(t, slices.Delete(configs, survivor, survivor+1), countersOfGroups)
		awaitReady(t, servers[survivor])
		dialAt(t, address).expect("incr leaves\r\nget waits\r\n", ":1", ":0")
	})
}

// slowShelf is a shelf with a slow write.
type slowShelf struct{ shelf }

func (m *slowShelf) Apply(meta statemachine.Meta, command server.Command) (any, error) {
	time.Sleep(300 * time.Millisecond)
	return m.shelf.Apply(meta, command)
}

// A client reads large replies slowly. A write that is pipelined behind them still gets the full request timeout.
func TestClientThatReadsSlowly(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, func() server.Service {
			return server.RESP(new(slowShelf), server.Write("incr", 1), server.Read("large", 1))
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

// A client half-closes its connection and waits for the reply to a read, as "echo get | nc -N" does. The state machine is busy in the
// meantime.
func TestReadAfterHalfClose(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, func() server.Service {
			return server.RESP(new(slowShelf), server.Write("incr", 1), server.Read("get", 1))
		}, "")
		waitReady(t, cfg)
		writes, reads := dial(t, cfg), dial(t, cfg)
		writes.send("incr\r\n")
		time.Sleep(10 * time.Millisecond)
		reads.send("get\r\n")
		reads.closeWrite()
		if reply := reads.line(); reply != ":1" {
			t.Error(reply)
		}
		reads.expectEnd()
	})
}

func countersOfGroups() server.Service {
	return server.RESPGroups(func(uint64) (statemachine.StateMachine[server.Command, any], error) {
		return &counters{map[string]int64{}}, nil
	}, server.Write("incr", 2), server.Read("get", 2))
}
