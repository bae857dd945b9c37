package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/nettest"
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
