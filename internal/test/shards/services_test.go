package shards

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// reminders is a service in which a timer of one key starts an effect that writes to another key.
type reminders struct {
	Due      statemachine.Timers[string]
	Outgoing statemachine.Outbox[string]
	Received statemachine.Map[string, string]
}

func TestTimersEffectsAndVersionsMoveWithTheirShard(t *testing.T) {
	fulltest.Only(t)
	type meta = statemachine.Meta
	schedule := statemachine.Write("schedule", func(s *reminders, m meta, key string) (int, error) {
		s.Due.Set(key, m.Time.Add(30*time.Second))
		return m.Version, nil
	}).Key()
	receive := statemachine.Write("receive", func(s *reminders, m meta, key string) (struct{}, error) {
		s.Received.Set(key, s.Received.At(key)+fmt.Sprintf("group %d, version %d", m.Group, m.Version))
		return struct{}{}, nil
	}).Key()
	received := statemachine.Read("received", func(s *reminders, key string) (string, error) { return s.Received.At(key), nil }).Key()
	timer := statemachine.Timer("due", func(s *reminders) *statemachine.Timers[string] { return &s.Due },
		func(s *reminders, m meta, key string) { s.Outgoing.Add(m, "to "+key) })
	effect := statemachine.Effect("send", func(s *reminders) *statemachine.Outbox[string] { return &s.Outgoing },
		func(*reminders, meta, string, struct{}, error) {},
	).Bind(func(ctx context.Context, c statemachine.Caller, _, key string) (struct{}, error) {
		return receive.Call(ctx, c, key)
	})
	service := func(version int) server.Service {
		declarations := []statemachine.On[*reminders]{schedule, receive, received, timer, effect}
		for v := 2; v <= version; v++ {
			declarations = append(declarations, statemachine.Upgrade[*reminders](v, nil))
		}
		return server.Typed(func() *reminders { return new(reminders) }, declarations...)
	}

	nettest.Virtual(t, func(t *testing.T) {
		const count = 4
		c := start(t, service(2), 4, count)
		for _, group := range shard.Groups(count) {
			if version, err := schedule.Call(t.Context(), c.Servers[0], c.keyOf(group)); version != 2 {
				t.Fatalf("the first write to group %d ran in version %d, want 2: %v", group, version, err)
			}
		}
		c.service = service(3)
		added := c.join(0)
		for i := range added {
			c.Kill(i)
			c.Restart(i)
			if err := c.Servers[i].WaitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for _, group := range shard.Groups(count) {
			key, got := "to "+c.keyOf(group), ""
			c.await("the reminder "+key, func() bool { got, _ = received.Call(t.Context(), c.Servers[added], key); return got != "" })
			if want := fmt.Sprintf("group %d, version 3", shard.Group(shard.Slot(key), count)); got != want {
				t.Errorf("%s: received in %q, want %q", key, got, want)
			}
		}
		if len(c.Servers[added].Node().Groups()) == 1 {
			t.Error("no shard has moved")
		}
	})
}

func TestFinalizeWaitsForEveryShard(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	version := statemachine.Write("version", func(_ *counters, m statemachine.Meta, _ string) (int, error) { return m.Version, nil }).Key()
	nettest.Virtual(t, func(t *testing.T) {
		release := make(chan struct{})
		hang := statemachine.Write("hang", func(*counters, statemachine.Meta, string) (int, error) {
			<-release
			return 0, nil
		}).Key()
		c := start(t, server.Typed(newCounters, version, hang), 5, 5, driftTicks, func(cfg *config.Config) { cfg.Upgrade.Hold = true })
		if _, err := version.Call(t.Context(), c.Servers[0], "key"); err != nil {
			t.Fatal(err)
		}
		c.service = server.Typed(newCounters, version, hang, statemachine.Upgrade[*counters](2, nil),
			statemachine.Upgrade[*counters](3, nil))
		for i := range c.Servers {
			c.Kill(i)
			c.Restart(i)
			if err := c.Servers[i].WaitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.awaitOverview(0, "a healthy cluster", isHealthyAndSettled)

		go hang.Call(t.Context(), c.Servers[0], c.keyOf(4))
		time.Sleep(time.Second) // virtual time
		if code, body := c.adminCall(0, "POST", "/v1/upgrade/finalize", "{}"); !strings.Contains(body, "not yet in all shards") {
			t.Errorf("finalize while a shard hangs: %d %s", code, body)
		}
		close(release)
		if code, body := c.adminCall(0, "POST", "/v1/upgrade/finalize", "{}"); code != http.StatusOK {
			t.Fatalf("finalize: %d %s", code, body)
		}
		for _, group := range shard.Groups(c.count) { // node 0 stores only three of them
			if got, err := version.Call(t.Context(), c.Servers[0], c.keyOf(group)); got != 3 {
				t.Errorf("group %d runs version %d, want 3: %v", group, got, err)
			}
		}
	})
}

// Group 1 has a leader before the shards exist. A write from a WhileLeader callback must succeed nevertheless.
func TestLeaderWorkWaitsForTheShards(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		result := make(chan error, 3)
		start(t, counterService().WhileLeader(func(ctx context.Context, c statemachine.Caller) {
			_, err := increment.Call(ctx, c, "key")
			result <- err
		}), 3, 1)
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}
