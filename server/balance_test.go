package server_test

import (
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// One member starts as the leader of all groups, and the others take over their share. A member that is drained or avoids leading gets
// none, and a healthy preferred leader gets all.
func TestLeadershipIsBalanced(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, test := range []struct {
		name    string
		leads   map[int]config.Leads
		drained int  // index of the drained server, or -1
		avoids  bool // whether the second server avoids leading
		want    []int
	}{
		{name: "even", drained: -1, want: []int{2, 2, 2}},
		{name: "drained", drained: 1, want: []int{4, 0, 2}},
		{name: "preferred but unfit", drained: -1, avoids: true, leads: map[int]config.Leads{1: config.LeadsPreferred}, want: []int{3, 0, 3}},
		{name: "preferred", drained: -1, leads: map[int]config.Leads{2: config.LeadsPreferred}, want: []int{0, 0, 6}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				configs := threeConfigs(t)
				for _, cfg := range configs {
					for member, leads := range test.leads {
						cfg.Members[member].Leads = leads
					}
				}
				servers := openAll(t, configs, groupsService)
				const groups = 6
				for id := uint64(2); id <= groups; id++ { // the elections run in parallel, long before the first balancing
					if err := servers[0].CreateGroup(t.Context(), id); err != nil {
						t.Fatal(err)
					}
				}
				for id := range uint64(groups) {
					if err := servers[0].Node().Group(id+1).TransferLeadership(t.Context(), 1); err != nil {
						t.Fatal(err)
					}
				}
				if test.drained >= 0 {
					drain(t, configs[test.drained])
				}
				if test.avoids {
					hideLog(t, configs[1])
				}
				for range 2 { // the distribution is stable
					time.Sleep(server.BalancePeriod + time.Second)
					if leading := []int{groupsLed(servers[0]), groupsLed(servers[1]), groupsLed(servers[2])}; !slices.Equal(leading, test.want) {
						t.Errorf("after %v the members lead %v groups, want %v", time.Since(servers[0].Begun()), leading, test.want)
					}
				}
			})
		})
	}
}

// groupsLed returns how many groups a server leads.
func groupsLed(s *server.Server) (n int) {
	for _, g := range s.Node().Groups() {
		if g.Leader() == g.Status().ID {
			n++
		}
	}
	return n
}

// hideLog makes a node avoid leading, as a slow one does. No node is slow on the virtual clock.
func hideLog(t *testing.T, cfg *config.Config) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("a directory with open files cannot be renamed")
	}
	dir := filepath.Join(cfg.Node.Data, "wal")
	if err := os.Rename(dir, dir+".hidden"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.Rename(dir+".hidden", dir); err != nil {
			t.Error(err)
		}
	})
}

func drain(t *testing.T, cfg *config.Config) {
	t.Helper()
	if status, body := operate(t, cfg, "POST", "/v1/drain", "{}"); status != http.StatusOK {
		t.Fatalf("drain: %d %s", status, body)
	}
}
