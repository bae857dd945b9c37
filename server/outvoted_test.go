package server_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// These tests run in virtual time. verdictTime is the time within which the members of an idle group must reach a verdict.
const verdictTime = 6 * time.Second

type takings struct{ Total int }

type tillArgs struct{ Till string }

// sellAt returns a write that adds a price. Hosts with different prices diverge.
func sellAt(price int) *statemachine.Command[*takings, tillArgs, int] {
	return statemachine.Write("sell", func(s *takings, _ statemachine.Meta, _ tillArgs) (int, error) {
		s.Total += price
		return s.Total, nil
	}).Key("Till")
}

var (
	clearTakings = statemachine.Write("clear", func(s *takings, _ statemachine.Meta, _ tillArgs) (int, error) {
		s.Total = 0
		return 0, nil
	}).Key("Till")
	readTakings = statemachine.Read("total", func(s *takings, _ tillArgs) (int, error) { return s.Total, nil }).Key("Till")
)

func priced(price int) func() server.Service {
	return func() server.Service {
		return server.Typed(func() *takings { return new(takings) }, sellAt(price), clearTakings, readTakings)
	}
}

// newShop returns a cluster whose members have these prices, and HTTP ports.
func newShop(t *testing.T, shards int, prices ...int) *mixedCluster {
	var services []func() server.Service
	for _, price := range prices {
		services = append(services, priced(price))
	}
	return newConfiguredCluster(t, func(cfg *config.Config) {
		cfg.Members[cfg.Node.ID-1].HTTP = nettest.Address(t)
		if shards > 0 {
			cfg.Shards.Count, cfg.Shards.Replicas = shards, 3
		}
	}, services...)
}

func (c *mixedCluster) sell(via int) int {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), time.Minute)
	defer cancel()
	total, err := sellAt(0).Call(ctx, c.servers[via], tillArgs{"a"})
	if err != nil {
		c.Fatal(err)
	}
	return total
}

// rejected is the value for expectTotals of a member that must reject the read.
const rejected = -1

// expectTotals reads linearizably on each member. 0 skips a member.
func (c *mixedCluster) expectTotals(want ...int) {
	c.Helper()
	for i, want := range want {
		if want == 0 {
			continue
		}
		got, err := readTakings.Call(c.Context(), c.servers[i], tillArgs{"a"})
		if errors.Is(err, node.ErrNoLeader) && strings.Contains(err.Error(), "diverged") {
			got, err = rejected, nil
		}
		if got != want || err != nil {
			c.Errorf("member %d: total = %d, %v; want %d", i+1, got, err, want)
		}
	}
}

func (c *mixedCluster) expectWebTotal(i, status int, text string, headers ...string) {
	c.Helper()
	r := newWebUser(c.T, c.servers[i], nil).start("POST", "/total", `{"till":"a"}`, headers...)()
	if body, _ := io.ReadAll(r.lines); r.StatusCode != status || !strings.Contains(string(body), text) {
		c.Errorf("member %d: got %d %s, want %d %s", i+1, r.StatusCode, body, status, text)
	}
}

func (c *mixedCluster) transfer(group, to uint64) error {
	return c.servers[to-1].Node().Group(group).TransferLeadership(c.Context(), to)
}

// watchTotal watches the total on a member until the test ends. The function returns the latest result.
func (c *mixedCluster) watchTotal(caller statemachine.Streamer) func() (int, error) {
	type result struct {
		total int
		err   error
	}
	results, latest := make(chan result, 100), result{}
	go func() {
		for total, err := range readTakings.Watch(c.Context(), caller, tillArgs{"a"}) {
			results <- result{total, err}
		}
	}()
	return func() (int, error) {
		for len(results) > 0 {
			latest = <-results
		}
		return latest.total, latest.err
	}
}

func TestOutvotedLeaderGivesNoResultsUntilItAgrees(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := newShop(t, 0, 2, 2, 5)
		if err := c.transfer(1, 3); err != nil {
			t.Fatal(err)
		}
		third, g := c.servers[2], c.servers[2].Node().Group(1)
		only := openClient(t, c.configs[2].Self().Client)
		all := openClient(t, c.configs[2].Self().Client, c.configs[0].Self().Client)
		localWatch, remoteWatch := c.watchTotal(third), c.watchTotal(all)
		c.sell(2)
		time.Sleep(verdictTime + 5*time.Second) // an idle watch must end too

		if g.Leader() == 3 || g.Ready() == nil {
			t.Errorf("leader = %d, Ready = %v", g.Leader(), g.Ready())
		}
		if status, body := get(t, c.configs[2], "/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(body, "diverged") {
			t.Errorf("/readyz = %d %s", status, body)
		}
		if total, err := localWatch(); !errors.Is(err, statemachine.ErrUnconfirmed) {
			t.Errorf("watch in process = %d, %v", total, err)
		}
		if total, err := remoteWatch(); total != 2 || err != nil {
			t.Errorf("watch of a client = %d, %v", total, err)
		}
		c.expectTotals(2, 2, rejected)
		c.expectWebTotal(2, http.StatusServiceUnavailable, "CLUSTERDOWN")
		dial(t, c.configs[2]).expect("total a\r\n", "-CLUSTERDOWN this node has diverged from the other members; not applied, try another node")
		for _, level := range []client.ReadLevel{client.Linearizable, client.Lease, client.AtLeast(1)} {
			if total, err := readTakings.Call(t.Context(), all.Group(1).At(level), tillArgs{"a"}); total != 2 || err != nil {
				t.Errorf("read at %v = %d, %v", level, total, err)
			}
		}
		if total := c.sell(2); total != 4 {
			t.Errorf("write = %d, want the leader's result", total)
		}
		for i, s := range c.servers {
			err := s.Node().Group(1).TransferLeadership(t.Context(), 3)
			if !errors.Is(err, node.ErrInvalidChange) || !strings.Contains(err.Error(), "diverged") {
				t.Errorf("transfer through member %d = %v", i+1, err)
			}
		}

		// The operator can still see and save its state.
		c.expectWebTotal(2, http.StatusOK, "10", "Connect-Read: stale")
		if total, err := readTakings.Call(t.Context(), only.Group(1).At(client.Stale(0)), tillArgs{"a"}); total != 10 || err != nil {
			t.Errorf("stale read = %d, %v", total, err)
		}
		if _, err := g.Snapshot(t.Context()); err != nil {
			t.Error(err)
		}

		if _, err := clearTakings.Call(t.Context(), third, tillArgs{"a"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(verdictTime)
		c.expectWebTotal(2, http.StatusOK, "0")
		if total, err := localWatch(); total != 0 || err != nil || g.Ready() != nil {
			t.Errorf("after agreeing: watch = %d, %v; Ready = %v", total, err, g.Ready())
		}
	})
}

func TestAllMembersServeWithoutAnAgreeingQuorum(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := newShop(t, 0, 2, 3, 5)
		for i := 1; i <= 150; i++ {
			c.sell(0)
			c.expectTotals(2*i, 3*i, 5*i)
			time.Sleep(200 * time.Millisecond)
		}
		c.expectTotals(300, 450, 750)
	})
}

func TestOutvotedMemberServesOnceTheQuorumDisagrees(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := newShop(t, 0, 2, 2, 5)
		c.sell(0)
		time.Sleep(verdictTime)
		c.expectTotals(2, 2, rejected)

		c.restart(1, priced(3))
		time.Sleep(verdictTime)
		c.expectTotals(2, 3, 5)
	})
}

func TestMemberStaysOutvotedWhileItsPeersRestart(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := newShop(t, 0, 2, 2, 5)
		c.sell(0)
		time.Sleep(verdictTime)
		for i := range 2 {
			c.restart(i, priced(2))
			for range 75 {
				c.sell(i)
				c.expectTotals(0, 0, rejected)
				time.Sleep(200 * time.Millisecond)
			}
		}
	})
}

func TestOutvotedMemberWithTheOnlyCompleteLogRestoresTheQuorum(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := newShop(t, 0, 2, 2, 5)
		c.sell(0)
		time.Sleep(verdictTime)
		closeServer(t, c.servers[1])
		c.sell(0)
		closeServer(t, c.servers[0])

		c.servers[1] = c.serve(1, priced(2))
		awaitReady(t, c.servers[1])
		time.Sleep(verdictTime)
		if total := c.sell(2); total != 6 {
			t.Errorf("write = %d, want 6", total)
		}
		c.expectTotals(0, 6, rejected)
	})
}

// These are steps 5 and 6 of "Diverged members" in docs/incidents.md.
func TestCorrectMinorityReplacesTheStateOfTheQuorum(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := newShop(t, 0, 2, 2, 5)
		c.sell(0)
		time.Sleep(verdictTime)
		c.expectTotals(2, 2, rejected)

		closeServer(t, c.servers[0])
		c.restart(2, priced(5))
		time.Sleep(verdictTime)
		if err := c.transfer(1, 3); err != nil {
			t.Fatal(err)
		}
		for i := range 2 {
			closeServer(t, c.servers[i])
			if err := os.RemoveAll(c.configs[i].Node.Data); err != nil {
				t.Fatal(err)
			}
			c.servers[i] = c.serve(i, priced(5))
			awaitReady(t, c.servers[i])
			time.Sleep(verdictTime)
		}
		c.expectTotals(5, 5, 5)
		c.expectDiverged()
	})
}

func TestNodeForwardsTheCallsOfAnOutvotedShardReplica(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c, id := newShop(t, 1, 2, 2, 5), uint64(shard.FirstGroup)
		if err := c.transfer(id, 3); err != nil {
			t.Fatal(err)
		}
		watch := c.watchTotal(c.servers[2])
		c.sell(2)
		time.Sleep(verdictTime + time.Second)

		if g := c.servers[2].Node().Group(id); g.Leader() == 3 || private.Of(g).OutvotedError() == nil {
			t.Errorf("leader = %d, Ready = %v", g.Leader(), g.Ready())
		}
		if total, err := watch(); total != 2 || err != nil {
			t.Errorf("watch = %d, %v", total, err)
		}
		c.expectTotals(2, 2, 2)
		c.expectWebTotal(2, http.StatusOK, "5", "Connect-Read: stale")
		if total := c.sell(2); total != 4 {
			t.Errorf("write = %d, want 4", total)
		}
		waitReady(t, c.configs[2])
	})
}

func TestOutvotedMemberSendsNoSnapshotForARepair(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := newShop(t, 0, 2, 5, 2)
		for range 3 {
			c.sell(0)
			time.Sleep(verdictTime)
			for _, s := range c.servers {
				if _, err := s.Node().Group(1).Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		c.expectTotals(6, rejected, 6)

		closeServer(t, c.servers[0])
		closeServer(t, c.servers[2])
		files, _ := filepath.Glob(filepath.Join(c.configs[0].Node.Data, "snap", "*.snap"))
		for _, file := range files {
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
		}
		c.servers[0] = c.serve(0, priced(2))
		time.Sleep(verdictTime) // only the outvoted member could respond
		c.servers[2] = c.serve(2, priced(2))
		awaitReady(t, c.servers[0])
		awaitReady(t, c.servers[2])
		c.expectTotals(6, 0, 6)
	})
}
