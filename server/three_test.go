package server_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// openThree opens the servers of a cluster of three, and waits until each serves.
func openThree(t *testing.T, service func() server.Service) ([]*server.Server, []*config.Config) {
	t.Helper()
	configs := threeConfigs(t)
	return openAll(t, configs, service), configs
}

// threeConfigs returns the configurations of the nodes of a cluster of three.
func threeConfigs(t *testing.T) []*config.Config {
	t.Helper()
	var members strings.Builder
	for id := range 3 {
		fmt.Fprintf(&members, "[[member]]\nid = %d\n", id+1)
		for _, port := range []string{"peer", "client", "admin"} {
			fmt.Fprintf(&members, "%s = %q\n", port, nettest.Address(t))
		}
	}
	tick := config.Default().Raft.Tick
	if !nettest.IsVirtual(t) {
		tick = disktest.Tick(tick)
	}
	var configs []*config.Config
	for id := range 3 {
		dir := t.TempDir()
		text := fmt.Sprintf("[cluster]\nid = \"test\"\n[node]\nid = %d\ndata = %q\n%s"+
			"[raft]\ntick = \"%v\"\n[log]\nsegment = \"2MiB\"\n", id+1, filepath.Join(dir, "data"), members.String(), tick)
		path := filepath.Join(dir, "cluster.toml")
		if err := os.WriteFile(path, []byte(patient(text)), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := config.Load(path, config.Overrides{})
		if err != nil {
			t.Fatal(err)
		}
		configs = append(configs, cfg)
	}
	return configs
}

func openAll(t *testing.T, configs []*config.Config, service func() server.Service) (
	servers []*server.Server,
) {
	t.Helper()
	for _, cfg := range configs {
		servers = append(servers, serve(t, cfg, service))
	}
	for _, cfg := range configs {
		c := openClient(t, cfg.Self().Client)
		if _, err := c.Read(t.Context(), client.Command("get")); err != nil {
			t.Fatal(err)
		}
	}
	return servers
}

// serveAll opens a server for each configuration, and waits until all of them are ready.
func serveAll(t *testing.T, configs []*config.Config, service func() server.Service) (servers []*server.Server) {
	t.Helper()
	for _, cfg := range configs {
		servers = append(servers, serve(t, cfg, service))
	}
	for _, s := range servers {
		awaitReady(t, s)
	}
	return servers
}

// kill ends a server that hands over no leadership and waits for no command.
func kill(t *testing.T, s *server.Server) {
	t.Helper()
	if err := errors.Join(s.Node().Close(), s.Close()); err != nil {
		t.Fatal(err)
	}
}

// leaveAlone kills all servers but the one at an index, and waits until that one knows no leader.
func leaveAlone(t *testing.T, servers []*server.Server, stays int) {
	t.Helper()
	// The leader is killed last. Otherwise the others start an election, which can succeed after the wait below has ended.
	leader := int(servers[stays].Node().Group(1).Leader()) - 1
	for i, s := range servers {
		if i != stays && i != leader {
			kill(t, s)
		}
	}
	if leader >= 0 && leader != stays {
		kill(t, servers[leader])
	}
	await(t, "there is no leader", func() bool { return servers[stays].Node().Group(1).Leader() == 0 })
}

// TestThreeNodesOverTCP has each node serve a write and a read on real sockets, and the others go on without the leader. The
// leader may change at any moment: a session applies each write once all the same.
func TestThreeNodesOverTCP(t *testing.T) {
	t.Parallel()
	servers, configs := openThree(t, counterService)
	count := 0
	use := func(cfg *config.Config) {
		t.Helper()
		c := openClient(t, cfg.Self().Client)
		session, err := c.OpenSession(t.Context())
		if err != nil {
			t.Fatalf("node %d: open session: %v", cfg.Node.ID, err)
		}
		count++
		want := fmt.Sprintf(":%d\r\n", count)
		if r, err := session.Do(t.Context(), client.Command("incr")); err != nil || string(r.Answer) != want {
			t.Fatalf("node %d: write: %q, %v, want %q", cfg.Node.ID, r.Answer, err, want)
		}
		if r, err := c.Read(t.Context(), client.Command("get")); err != nil || string(r.Answer) != want {
			t.Fatalf("node %d: read: %q, %v, want %q", cfg.Node.ID, r.Answer, err, want)
		}
	}
	for _, cfg := range configs {
		use(cfg)
	}
	await(t, "node 1 reaches the admin ports of the others", func() bool {
		members := viewOf(t, configs[0]).Members
		return len(members) == 3 && members[1].Role != overview.RoleUnreachable && members[2].Role != overview.RoleUnreachable
	})
	var leader int
	await(t, "a node leads", func() bool {
		leader = slices.IndexFunc(servers, (*server.Server).IsLeader)
		return leader >= 0
	})
	closeServer(t, servers[leader])
	for _, cfg := range slices.Delete(configs, leader, leader+1) {
		use(cfg)
	}
}

// TestGroupsOfThreeNodes creates a group, uses it on every node with both protocols, a session and
// every read level, and removes it.
func TestGroupsOfThreeNodes(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThree(t, groupsService)
		ctx, cancel := context.WithTimeout(t.Context(), waitMax)
		defer cancel()
		if err := servers[0].CreateGroup(ctx, 2); err != nil {
			t.Fatal(err)
		}
		n := 0
		for i, cfg := range configs {
			c := openClient(t, cfg.Self().Client)
			g := c.Group(2)
			session, err := g.OpenSession(ctx)
			if err != nil {
				t.Fatalf("node %d: open session: %v", i+1, err)
			}
			written, err := session.Do(ctx, client.Command("incr"))
			n++
			if want := fmt.Sprintf(":%d\r\n", n); err != nil || string(written.Answer) != want {
				t.Fatalf("node %d: %q, %v, want %q", i+1, written.Answer, err, want)
			}
			for name, level := range map[string]client.ReadLevel{"linearizable": client.Linearizable,
				"lease": client.Lease, "at least": client.AtLeast(written.Index),
				"stale": client.Stale(time.Microsecond)} {
				r, err := g.Read(ctx, client.Command("get"), level)
				if want := fmt.Sprintf(":%d\r\n", n); err != nil || string(r.Answer) != want {
					t.Errorf("node %d: %s: %q, %v, want %q", i+1, name, r.Answer, err, want)
				}
			}
			n++
			dial(t, cfg).expect("select 2\r\nincr\r\nselect 0\r\nget\r\n", "+OK", fmt.Sprint(":", n),
				"+OK", ":0")
		}
		if err := servers[1].RemoveGroup(ctx, 2); err != nil {
			t.Fatal(err)
		}
		dial(t, configs[1]).expect("select 2\r\nget\r\n",
			"-NOGROUP group 2 does not run on this node; not applied", ":0")
	})
}

// Without a leader, the answer to a change tells what it waits for.
func TestChangeTellsThatNobodyLeads(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThree(t, counterService)
		leaveAlone(t, servers, 0)
		request, err := http.NewRequest(http.MethodPost,
			"http://"+configs[0].Self().Admin+"/v1/members", strings.NewReader(`{"remove":[2]}`))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Content-Type", "application/json")
		response, err := webClient(t, nil).Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		lines := bufio.NewScanner(response.Body)
		for lines.Scan() {
			if strings.Contains(lines.Text(), "waiting for a leader") {
				return
			}
		}
		t.Errorf("nothing was told: %v", lines.Err())
	})
}
