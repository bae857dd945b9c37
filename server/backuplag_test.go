package server_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// fetchLogAfter requests the entries of group 1 that a member has applied after the given status.
func fetchLogAfter(t *testing.T, cfg *config.Config, status node.Status) *backup.Summary {
	t.Helper()
	request := fmt.Sprintf(`{"have": [{"group": 1, "index": %d, "term": %d}]}`, status.Applied, status.Term)
	_, body := operate(t, cfg, "POST", "/v1/backup/log", request)
	s, err := backup.Verify(strings.NewReader(body), nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(s.Groups) != 1 || !s.Groups[0].IsLog() {
		t.Fatalf("Groups = %+v, want the log of group 1", s.Groups)
	}
	return s
}

func TestLogBackupLagsOnlyIfTheSourceIsFarBehind(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var isSlow [3]atomic.Bool
		var servers []*server.Server
		configs := threeConfigs(t)
		for i, cfg := range configs {
			cfg.Snapshot.Entries = 3
			newCounter := func(uint64) (statemachine.StateMachine[server.Command, any], error) {
				return &laggingCounter{isSlow: &isSlow[i]}, nil
			}
			service := server.RESPGroups(newCounter, server.Write("incr", 1), server.Read("get", 1))
			servers = append(servers, serveWith(t, cfg, service, server.Options{}))
		}
		awaitRegistered(t, configs[0])
		// After its first snapshot, a member no longer waits for the turn of a slow one.
		for _, s := range servers {
			if _, err := s.Node().Group(1).Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		settle()
		leader := int(servers[0].Node().Group(1).Leader() - 1)
		source := (leader + 1) % len(servers)
		start := servers[source].Node().Group(1).Status()

		// Each write puts the source one second behind.
		isSlow[source].Store(true)
		c := openClient(t, configs[leader].Self().Client)
		write := func(count int) (last uint64) {
			for range count {
				written, err := c.Write(t.Context(), client.Command("incr"))
				if err != nil {
					t.Fatal(err)
				}
				last = written.Index
			}
			return last
		}
		check := func(what string, last uint64, wantLagging bool) {
			t.Helper()
			s := fetchLogAfter(t, configs[source], start)
			if isBehind := s.Groups[0].Index < last; s.Lagging != wantLagging || isBehind != wantLagging {
				t.Errorf("%s: Lagging = %t, want %t; has entries up to %d of %d", what, s.Lagging, wantLagging, s.Groups[0].Index, last)
			}
		}

		check("2 s behind", write(2), false)
		last := write(17)
		check("17 s behind", last, true)

		// The source has retained its log, although the leader has compacted the same entries.
		await(t, "the source has caught up", func() bool { return servers[source].Node().Group(1).Applied() >= last })
		check("after the slowdown", last, false)
		if first := servers[leader].Node().Group(1).Status().FirstIndex; first <= start.Applied+1 {
			t.Errorf("the leader's log starts at %d, want it compacted beyond %d", first, start.Applied+1)
		}
	})
}

func TestLogBackupGetsTheLastEntriesWithoutAQuorum(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		servers := openAll(t, configs, groupsService)
		awaitRegistered(t, configs[0])
		g := servers[0].Node().Group(1)
		if err := g.CatchUp(t.Context()); err != nil {
			t.Fatal(err)
		}
		start := g.Status()
		written, err := openClient(t, configs[0].Self().Client).Write(t.Context(), client.Command("incr"))
		if err != nil {
			t.Fatal(err)
		}
		settle()

		closeServer(t, servers[1])
		closeServer(t, servers[2])
		await(t, "the member is not ready", func() bool { return g.Ready() != nil })
		if s := fetchLogAfter(t, configs[0], start); !s.Lagging || s.Groups[0].Index < written.Index {
			t.Errorf("Lagging = %t, Groups = %+v; want a lagging log up to %d", s.Lagging, s.Groups, written.Index)
		}
	})
}
