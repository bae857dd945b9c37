package server_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestLogBackupReportsOnlyCertainRollbacks(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		configs[0].Snapshot.Entries = 5
		servers := openAll(t, configs, groupsService)
		awaitRegistered(t, configs[0])
		g := servers[0].Node().Group(1)
		if err := g.CatchUp(t.Context()); err != nil {
			t.Fatal(err)
		}
		index, term := g.Status().Applied, g.Status().Term
		check := func(what string, index, term uint64, want bool) {
			t.Helper()
			request := fmt.Sprintf(`{"have": [{"group": 1, "index": %d, "term": %d}]}`, index, term)
			_, body := operate(t, configs[0], "POST", "/v1/backup/log", request)
			s, err := backup.Verify(strings.NewReader(body), nil)
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			isRolledBack := func(g backup.Content) bool { return g.IsRolledBack }
			if got := slices.ContainsFunc(s.Groups, isRolledBack); got != want {
				t.Errorf("%s: reports a rollback = %t, want %t", what, got, want)
			}
		}

		check("the same entry", index, term, false)
		check("an entry of an earlier term", index, term-1, true)
		check("an entry of a later term", index, term+1, true)
		check("an entry after the end of a current log", index+100, term, true)

		time.Sleep(2 * time.Minute) // virtual time, after which the member no longer retains the log for those requests
		c := openClient(t, configs[0].Self().Client)
		await(t, "the entry is compacted", func() bool {
			if _, err := c.Write(t.Context(), client.Command("incr")); err != nil {
				t.Fatal(err)
			}
			return g.Status().FirstIndex > index+1
		})
		check("a compacted entry", index, term, false)
		check("a compacted entry of an earlier term", index, term-1, true)

		index = g.Status().LastIndex
		closeServer(t, servers[1])
		closeServer(t, servers[2])
		check("an entry after the end of a lagging log", index+100, g.Status().LastTerm, false)
		check("an entry of an earlier term after the end of a lagging log", index+100, term-1, true)
	})
}

// laggingCounter is a counter whose Apply takes a second while isSlow is set.
type laggingCounter struct {
	counter
	isSlow *atomic.Bool
}

func (c *laggingCounter) Apply(meta statemachine.Meta, command server.Command) (any, error) {
	if c.isSlow.Load() {
		time.Sleep(time.Second) // virtual time
	}
	return c.counter.Apply(meta, command)
}

// A backup moves to a member that has stored the backup's last entry, but has not applied it yet. A reported rollback would end the
// backup permanently.
func TestLogBackupDoesNotMistakeALateApplyForARollback(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var isSlow [3]atomic.Bool
		var servers []*server.Server
		configs := threeConfigs(t)
		for i, cfg := range configs {
			newCounter := func(uint64) (statemachine.StateMachine[server.Command, any], error) {
				return &laggingCounter{isSlow: &isSlow[i]}, nil
			}
			service := server.RESPGroups(newCounter, server.Write("incr", 1), server.Read("get", 1))
			servers = append(servers, serveWith(t, cfg, service, server.Options{}))
		}
		awaitReady(t, servers[0])
		createGroup(t, servers[0], openClient(t, configs[0].Self().Client), 2)
		settle()
		leader := int(servers[0].Node().Group(2).Leader() - 1)
		follower := (leader + 1) % len(servers)

		isSlow[follower].Store(true)
		written, err := openClient(t, configs[leader].Self().Client).Group(2).Write(t.Context(), client.Command("incr"))
		if err != nil {
			t.Fatal(err)
		}
		settle()
		status := servers[follower].Node().Group(2).Status()
		if status.LastIndex != written.Index || status.Applied >= written.Index {
			t.Fatalf("the follower has stored %d and applied %d, want %d and less", status.LastIndex, status.Applied, written.Index)
		}

		request := fmt.Sprintf(`{"only": true, "have": [{"group": 2, "index": %d, "term": %d}]}`, written.Index, status.LastTerm)
		_, body := operate(t, configs[follower], "POST", "/v1/backup/log", request)
		s, err := backup.Verify(strings.NewReader(body), nil)
		if err != nil {
			t.Fatal(err)
		}
		if s.Lagging || len(s.Groups) > 0 {
			t.Errorf("Lagging = %t, Groups = %+v; want a current member with nothing to report", s.Lagging, s.Groups)
		}
	})
}
