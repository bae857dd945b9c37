package shards

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// adminRequest sends a request to a node's admin port, and returns the response body.
func (c *cluster) adminRequest(i int, method, path string) []byte {
	c.t.Helper()
	request, _ := http.NewRequest(method, "http://"+c.Members[i].Admin+path, nil)
	request.Header.Set("Content-Type", "application/json")
	response, err := c.httpClient.Do(request)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		c.t.Fatalf("%s %s: %s, %v", method, path, body, err)
	}
	return body
}

// awaitOverview polls the data of a node's status page until done accepts it.
func (c *cluster) awaitOverview(i int, what string, done func(*overview.Cluster) bool) (view *overview.Cluster) {
	c.t.Helper()
	c.await(what, func() bool {
		time.Sleep(time.Second) // the node caches the data for that long
		view = new(overview.Cluster)
		if err := json.Unmarshal(c.adminRequest(i, "GET", "/v1/cluster"), view); err != nil {
			c.t.Fatal(err)
		}
		return done(view)
	})
	return view
}

func isHealthyAndSettled(view *overview.Cluster) bool {
	return view.Verdict == "" && view.Placement.Settled
}

// removeMembers removes members through the node via. onMoving is called while their replicas are moving.
func (c *cluster) removeMembers(ctx context.Context, via int, onMoving func(), members ...uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	_, err := c.Servers[via].Node().Group(1).ChangeMembership(ctx, node.Change{Remove: members}, func(p node.ChangeProgress) {
		if onMoving != nil && p.Phase == node.PhaseDecommissioning && len(p.Members) > 0 {
			onMoving()
		}
	})
	return err
}

func TestMemberRemoval(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 5, 4)
		c.awaitOverview(0, "the bootstrap", isHealthyAndSettled)
		want := func(what string, got, want error) {
			t.Helper()
			if !errors.Is(got, want) {
				t.Fatalf("%s: got %v, want %v", what, got, want)
			}
		}
		want("too few nodes", c.removeMembers(t.Context(), 0, nil, 3, 4, 5), node.ErrInvalidChange)
		cancel := func() { c.adminRequest(1, "DELETE", "/v1/decommissions/3") }
		want("canceled", c.removeMembers(t.Context(), 0, cancel, 3), node.ErrInvalidChange)
		if view := c.awaitOverview(0, "the cancellation", isHealthyAndSettled); len(view.Placement.Warnings) > 0 {
			t.Fatalf("warnings after the canceled removal = %v, want none", view.Placement.Warnings)
		}

		ctx, interrupt := context.WithCancel(t.Context())
		want("interrupted", c.removeMembers(ctx, 0, interrupt, 5), context.Canceled)
		want("concurrent removal", c.removeMembers(t.Context(), 1, nil, 3, 4), node.ErrInvalidChange)
		want("resumed on the member itself", c.removeMembers(t.Context(), 4, nil, 5), nil)
		if groups := c.Servers[4].Node().Groups(); len(groups) > 1 {
			t.Errorf("the removed node still has %d shards", len(groups)-1)
		}

		c.Kill(3)
		want("dead member", c.removeMembers(t.Context(), 0, nil, 4), nil)
		for _, s := range private.Of(c.Servers[0].Node()).ShardMap().Shards {
			if s.Lists(4) || s.Lists(5) {
				t.Errorf("a removed member is listed in %+v", s)
			}
		}
	})
}

func TestStatusOfShards(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 4, 6, func(cfg *config.Config) {
			for i := range cfg.Members {
				cfg.Members[i].Zone = "east"
			}
		})
		view := c.awaitOverview(0, "the bootstrap", isHealthyAndSettled)
		if got := fmt.Sprint(view.Placement.Warnings); !strings.Contains(got, `zone "east" has 4 of the 4 voters`) {
			t.Errorf("warnings = %s, want a warning that all voters are in one zone", got)
		}
		added := c.join(0)
		if err := c.Servers[added].Node().Group(1).Ready(); err != nil {
			t.Errorf("the new voter is not ready: %v", err)
		}
		view = c.awaitOverview(0, "the moves", func(view *overview.Cluster) bool {
			if view.Verdict != "" || len(view.Advice) > 0 || view.Groups.Unhealthy > 0 {
				t.Errorf("false alarm: %q, %v, %v", view.Verdict, view.Advice, view.Groups)
			}
			return view.Placement.Settled
		})
		if n := view.Placement.Nodes[4]; n.Replicas != 3 || view.FailureTolerance != 1 {
			t.Errorf("the new node has %d replicas and %d voters may fail, want 3 and 1", n.Replicas, view.FailureTolerance)
		}

		if _, err := increment.Call(t.Context(), c.Servers[0], c.keyOf(3)); err != nil {
			t.Fatal(err)
		}
		c.awaitOverview(0, "the load", func(view *overview.Cluster) bool { return view.Placement.Shards[1].WriteRate > 0 })

		// Group 1 survives the loss of two nodes, but the first shard does not.
		voters := view.Placement.Shards[0].Voters
		c.Kill(int(voters[1] - 1))
		c.Kill(int(voters[2] - 1))
		view = c.awaitOverview(int(voters[0]-1), "the alarm", func(view *overview.Cluster) bool {
			return view.Placement.Shards[0].State == overview.ShardNoQuorum
		})
		isAdvised := slices.ContainsFunc(view.Advice, func(a overview.Advice) bool { return a.Situation == overview.NoQuorum })
		if view.Serving || !isAdvised || !strings.HasSuffix(view.Verdict, "of 6 shards are unavailable") {
			t.Errorf("verdict = %q, advice = %v; want unavailable shards and NoQuorum", view.Verdict, view.Advice)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := c.removeMembers(ctx, int(voters[0]-1), nil, voters[1]); !strings.Contains(fmt.Sprint(err), "a shard has no quorum") {
			t.Errorf("removal error = %v, want it to mention the shard without a quorum", err)
		}
	})
}

func TestStatusOfOnDiskShards(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, onDiskCounterService(), 3, 1)
		view := c.awaitOverview(0, "the bootstrap", isHealthyAndSettled)
		const emptyFileBytes = 16 << 10 // the four initial pages of bbolt
		if size := view.Placement.Shards[0].Bytes; size < emptyFileBytes {
			t.Errorf("shard size = %d bytes, want at least the size of an empty state file", size)
		}
		if size := view.Members[0].StateBytes; size < emptyFileBytes {
			t.Errorf("state size of group 1 = %d bytes, want at least the size of an empty state file", size)
		}
		response, err := c.httpClient.Post("http://"+c.Members[0].Admin+"/v1/snapshots", "application/json", strings.NewReader(`{"group":2}`))
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if body, _ := io.ReadAll(response.Body); !strings.Contains(strings.ReplaceAll(string(body), " ", ""), `"on_disk":true`) {
			t.Errorf("snapshot response = %s, want on_disk to be true", body)
		}
	})
}

func TestStatusReportsPanickedVoter(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var applied atomic.Int32
		write := statemachine.Write("write", func(*counters, statemachine.Meta, string) (int, error) {
			if applied.Add(1) == 3 {
				panic("injected")
			}
			return 0, nil
		}).Key()
		c := start(t, server.Typed(newCounters, write), 3, 1)
		_, _ = write.Call(t.Context(), c.Servers[0], "key") // may fail if the leader is the last to apply it
		c.awaitOverview(0, "the alarm", func(view *overview.Cluster) bool {
			return view.Verdict != "" && strings.Contains(fmt.Sprint(view.Advice), "The service of group 2 has stopped on member")
		})
	})
}
