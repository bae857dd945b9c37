package internal_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/server/internal/testdata/board"
)

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

// settle advances virtual time past any election and activation.
func settle() { time.Sleep(5 * time.Second) }

func hold(c *config.Config) { c.Upgrade.Hold = true }

// deploy restarts node i with the given service, and waits for the cluster to settle.
func deploy(c *servertest.Cluster, i int, service server.Service, configure ...func(*config.Config)) {
	c.Kill(i)
	c.RestartWith(i, service, configure...)
	settle()
}

// post writes a message, and checks the group's entire state.
func post(t *testing.T, s *server.Server, group uint64, text, want string) {
	t.Helper()
	_, err := board.Post.Call(t.Context(), s.Group(group), text)
	must(t, err)
	if got, err := board.List.Call(t.Context(), s.Group(group), struct{}{}); got != want {
		t.Fatalf("group %d: List = %q, %v; want %q", group, got, err, want)
	}
}

func finalize(t *testing.T, s *server.Server) string {
	t.Helper()
	c := http.Client{Transport: &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}}
	response, err := c.Post("http://"+s.AdminAddr().String()+"/v1/upgrade/finalize", "application/json", strings.NewReader("{}"))
	must(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(t, err)
	return string(body)
}

// A new version is activated only when every member supports it and the hold is lifted. Group 1 gets no writes, which must not make
// the cluster count as new.
func TestActivationWaitsForEveryMemberAndTheHold(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		old, next := board.Service("memory", 1, 1), board.Service("memory", 1, 3)
		c := servertest.Start(t, old, 3)
		must(t, c.Servers[0].Node().CreateGroup(t.Context(), 2))
		deploy(c, 0, next)
		deploy(c, 2, next)
		c.Kill(2) // the versions that a stopped member announced no longer count
		deploy(c, 1, next)
		wantText(t, finalize(t, c.Servers[0]), "member 3 is not connected")
		deploy(c, 2, old)
		wantText(t, finalize(t, c.Servers[0]), "member 3 does not support service version 3")
		deploy(c, 2, next, hold)
		must(t, c.Servers[0].Node().CreateGroup(t.Context(), 3))
		post(t, c.Servers[0], 2, "spam", "[spam v1 g2]")
		post(t, c.Servers[0], 3, "spam", "[spam v1 g3]")

		for _, s := range c.Servers {
			wantText(t, finalize(t, s), `{"service_version":3,"format":15}`)
		}
		settle()
		post(t, c.Servers[1], 2, "ham", "[spam v1 g2](2)(3)[ham v3 g2]")
		deploy(c, 2, old)
		wantText(t, c.Servers[2].Node().Group(1).Status().Failed, "supports service version 1, but the data requires version 2")
	})
}

func TestNewGroupsActivateNewestVersionBeforeFirstWrite(t *testing.T) {
	for _, service := range []server.Service{board.Service("memory", 1, 3), board.Service("disk", 3, 3)} {
		nettest.Virtual(t, func(t *testing.T) {
			c := servertest.Start(t, service, 3, hold)
			post(t, c.Servers[0], 1, "ham", "[ham v3 g1]")
			c.Kill(2)
			settle()
			must(t, c.Servers[0].Node().CreateGroup(t.Context(), 2))
			post(t, c.Servers[0], 2, "ham", "[ham v3 g2]")
		})
	}
}

func TestUnusedClusterWithAMemberDown(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, board.Service("memory", 1, 1), 3)
		c.Kill(2)
		deploy(c, 0, board.Service("memory", 1, 2))
		deploy(c, 1, board.Service("memory", 2, 2))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := board.Post.Call(ctx, c.Servers[1], "ham"); err == nil {
			t.Fatal("a binary without version 1 accepted a write at version 1")
		}
		wantText(t, c.Servers[1].Node().Group(1).Ready().Error(), "waiting for the activation")
		deploy(c, 1, board.Service("memory", 1, 2))
		post(t, c.Servers[1], 1, "spam", "[spam v1 g1]")
	})
}

func TestActivationWaitsForALearner(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		next := board.Service("memory", 1, 2)
		c := servertest.Start(t, board.Service("memory", 1, 1), 1)
		post(t, c.Servers[0], 1, "spam", "[spam v1 g1]")
		learner := config.Member{ID: 2, Peer: nettest.Address(t), Client: nettest.Address(t), Admin: nettest.Address(t), Join: true}
		cfg := config.Default()
		deploy(c, 0, next, hold, func(first *config.Config) { cfg.Cluster, cfg.Members = first.Cluster, append(first.Members, learner) })
		cfg.Node, cfg.Log.Segment = config.Node{ID: 2, Data: t.TempDir()}, 2<<20
		startLearner := func(service server.Service) *server.Server {
			s, err := server.OpenWith(cfg, service, server.Options{Dialer: nettest.Dialer(t), PeerListener: nettest.ListenAt(t, learner.Peer),
				ClientListener: nettest.ListenAt(t, learner.Client), AdminListener: nettest.ListenAt(t, learner.Admin)})
			must(t, err)
			t.Cleanup(func() { _ = s.Close() })
			settle()
			return s
		}
		old := startLearner(board.Service("memory", 1, 1))
		_, err := c.Servers[0].Node().Group(1).ChangeMembership(t.Context(), node.Change{Learn: []node.Member{{ID: 2, Address: learner.Peer}}}, nil)
		must(t, err)
		settle()
		wantText(t, finalize(t, c.Servers[0]), "member 2 does not support service version 2")
		deploy(c, 0, next)
		post(t, c.Servers[0], 1, "spam", "[spam v1 g1][spam v1 g1]")
		must(t, old.Close())
		post(t, startLearner(next), 1, "ham", "[spam v1 g1][spam v1 g1](2)[ham v2 g1]")
	})
}

func TestActivationAfterALostDisk(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		next, empty := board.Service("disk", 1, 2), t.TempDir()
		c := servertest.Start(t, board.Service("disk", 1, 1), 3)
		post(t, c.Servers[0], 1, "spam", "[spam v1 g1]")
		deploy(c, 0, next)
		deploy(c, 1, next)
		deploy(c, 2, next, func(c *config.Config) { c.Node.Data = empty })
		must(t, c.Servers[2].WaitReady(t.Context()))
		settle()
		post(t, c.Servers[2], 1, "ham", "[spam v1 g1](2)[ham v2 g1]")
	})
}
