package server_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/server/internal/background/effects"
	"github.com/connectraft/connect/statemachine"
)

// The tests in this file run in virtual time. Their parcels have the form TENANT/KEY/BEHAVIOR.

var (
	courierBacklog = statemachine.Read("backlog", func(c *courier, tenant string) (int, error) { return c.Parcels.TenantLen(tenant), nil })
	courierDelete  = statemachine.Write("delete", func(c *courier, _ statemachine.Meta, suffix string) (int, error) {
		c.Parcels.DeleteFunc(func(_, parcel string) bool { return strings.HasSuffix(parcel, suffix) })
		return 0, nil
	})
)

func orderedEffect() *statemachine.EffectOf[*courier, string, int] {
	return statemachine.Effect("deliver", func(c *courier) *statemachine.Outbox[string] { return &c.Parcels },
		func(c *courier, _ statemachine.Meta, parcel string, _ int, err error) {
			if errors.Is(err, statemachine.ErrAbandoned) {
				parcel += " abandoned"
			}
			c.Results = append(c.Results, parcel)
		}).
		Tenant(func(parcel string) string { return parcel[:strings.Index(parcel, "/")] }).
		OrderBy(func(parcel string) string { return strings.Split(parcel, "/")[1] })
}

// attemptLog records the parcel of each attempt.
type attemptLog struct {
	mu      sync.Mutex
	parcels []string
}

func (l *attemptLog) containing(text string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.parcels), func(p string) bool { return !strings.Contains(p, text) })
}

func (l *attemptLog) expect(t *testing.T, counts map[string]int) {
	t.Helper()
	for text, want := range counts {
		if got := len(l.containing(text)); got != want {
			t.Errorf("%d attempts for %q, want %d", got, text, want)
		}
	}
}

func (l *attemptLog) service(effect *statemachine.EffectOf[*courier, string, int]) func() server.Service {
	bound := effect.Bind(func(ctx context.Context, _ statemachine.Caller, _, parcel string) (int, error) {
		l.mu.Lock()
		l.parcels = append(l.parcels, parcel)
		l.mu.Unlock()
		failure := errors.New("unavailable")
		switch parcel[strings.LastIndex(parcel, "/")+1:] {
		case "hang":
			<-ctx.Done()
			return 0, ctx.Err()
		case "slow":
			time.Sleep(time.Second)
		case "fail":
			return 0, failure
		case "flaky":
			if len(l.containing(parcel)) == 1 {
				return 0, failure
			}
		case "soon":
			return 0, fmt.Errorf("wrapped: %w", statemachine.RetryAfter(failure, 2*time.Second))
		case "never":
			return 0, statemachine.RetryAfter(failure, math.MaxInt64)
		case "negative":
			return 0, statemachine.RetryAfter(statemachine.ErrAbandoned, math.MinInt64)
		}
		return 0, nil
	})
	return func() server.Service {
		return server.Typed(func() *courier { return new(courier) }, courierSend, courierDelete, courierBacklog, courierResults, bound)
	}
}

func TestEffectOrderAndTenantCountsSurviveLeaderKills(t *testing.T) {
	t.Parallel()
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				var log attemptLog
				service := log.service(orderedEffect())()
				configure := func(cfg *config.Config) { cfg.State.Storage, cfg.Snapshot.Entries = storage, 10 }
				c := servertest.Start(t, service, 3, configure)
				long := strings.Repeat("\xff", 200)
				var parcels []string
				for i := range 30 {
					parcels = append(parcels, fmt.Sprintf("ann/%s%d/%02d/flaky", long, i%2, i))
				}
				sendParcels(t, c.Servers[0], append([]string{"ann/x/fail", "ann/x/blocked", long + "/x/fail", "panics"}, parcels...)...)
				for round := range 2 {
					await(t, "deliveries progress", func() bool { return len(log.containing("flaky")) > 20*(round+1) })
					leader := leaderAmong(t, c.Servers)
					c.Kill(leader)
					c.RestartWith(leader, service, configure)
				}
				slices.Sort(parcels)
				awaitResults(t, c.Servers[0], parcels...)
				for _, key := range []string{long + "0", long + "1"} {
					if got := log.containing(key); !slices.IsSorted(got) {
						t.Errorf("the attempts are out of order: %q", got)
					}
				}
				log.expect(t, map[string]int{"blocked": 0, "panics": 0})
				for i, s := range c.Servers {
					awaitReady(t, s)
					for tenant, want := range map[string]int{"ann": 2, long: 1, long + "x": 0} {
						if got, err := courierBacklog.Call(t.Context(), s, tenant); got != want || err != nil {
							t.Errorf("node %d: the backlog of %.5q is %d, %v, want %d", i+1, tenant, got, err, want)
						}
					}
				}
			})
		})
	}
}

func TestHangingTenantAndDeletedEffects(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var log attemptLog
		s, _ := open(t, log.service(orderedEffect().Limit(8, 5*time.Second).Backoff(time.Hour, time.Hour)), "")
		sendParcels(t, s, "bob/x/first")
		awaitResults(t, s, "bob/x/first")
		sendParcels(t, s, slices.Repeat([]string{"ann//hang"}, 200)...)
		sendParcels(t, s, "bob/x/fail", "bob/x/fail", "bob/x/ok", "bob/y/hang", "bob/y/ok", "bob/z/ok")
		time.Sleep(time.Second)
		log.expect(t, map[string]int{"ann": 4, "x/ok": 0, "y/ok": 0, "z/ok": 1})

		for _, suffix := range []string{"fail", "hang"} {
			if _, err := courierDelete.Call(t.Context(), s, suffix); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		log.expect(t, map[string]int{"fail": 1, "x/ok": 1, "y/ok": 0})
		time.Sleep(4 * time.Second)
		log.expect(t, map[string]int{"ann": 4, "y/ok": 1})
		if n, err := courierBacklog.Call(t.Context(), s, "ann"); n != 0 || err != nil {
			t.Errorf("backlog = %d, %v; want 0", n, err)
		}
	})
}

func TestEffectsExpireOnlyAfterAnAttempt(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var log attemptLog
		service := log.service(orderedEffect().Backoff(time.Hour, time.Hour).MaxAge(5 * time.Second))
		s, cfg := open(t, service, "")
		sendParcels(t, s, "a//negative", "a//never", "a//soon", "a/x/fail", "a/x/ok")
		time.Sleep(4500 * time.Millisecond)
		awaitResults(t, s)
		want := []string{"a//negative abandoned", "a//never abandoned", "a//soon abandoned", "a/x/fail abandoned", "a/x/ok"}
		awaitResults(t, s, want...)
		log.expect(t, map[string]int{"negative": 1, "never": 1, "soon": 3, "fail": 1})
		settle()
		if e := statusOf(t, cfg).Groups[0].Effects[0]; e.AbandonedItems != 4 {
			t.Errorf("status = %+v, want 4 abandoned items", e)
		}
		for _, want := range []string{`failures_total{effect="deliver"} 10`, `abandoned_items_total{effect="deliver"} 4`} {
			if !strings.Contains(metricsText(t, cfg, "/metrics"), want) {
				t.Errorf("the metrics lack %s", want)
			}
		}

		// The items become too old while effects are paused.
		sendParcels(t, s, "b//fail", "b//flaky")
		time.Sleep(time.Second)
		closeServer(t, s)
		if err := generation.Write(cfg.Node.Data, generation.New("")); err != nil {
			t.Fatal(err)
		}
		s = serve(t, cfg, service)
		time.Sleep(6 * time.Second)
		items, err := s.EffectRunner().List(t.Context(), 1, "deliver", 0, 10)
		if len(items) != 2 || items[0].State != "paused" {
			t.Fatalf("List = %+v, %v; want two paused items", items, err)
		}
		if err := s.EffectRunner().Cancel(t.Context(), 1, items[0].Key); !strings.Contains(fmt.Sprint(err), "Cancelable") {
			t.Errorf("Cancel = %v, want an error that mentions Cancelable", err)
		}
		if err := s.EffectRunner().Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		awaitResults(t, s, append(want, "b//fail abandoned", "b//flaky")...)
		log.expect(t, map[string]int{"b//fail": 2})
	})
}

func TestRunnerListsRetriesAndCancelsEffects(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var log attemptLog
		s, _ := open(t, log.service(orderedEffect().Limit(64, time.Hour).Backoff(time.Hour, time.Hour).Cancelable()), "")
		sendParcels(t, s, "a/x/flaky", "a/x/canceled", "a/y/hang", "a/y/ok", "panics")
		time.Sleep(time.Second)
		r, ctx := s.EffectRunner(), t.Context()
		items, err := r.List(ctx, 1, "deliver", 0, 10)
		var got []string
		for _, item := range items {
			got = append(got, fmt.Sprintf("%s/%s %s %d %.11s", item.Tenant, item.OrderKey, item.State, item.Attempts, item.LastError))
		}
		want := []string{"a/x backoff 1 unavailable", "a/x blocked 0 ", "a/y running 1 ", "a/y blocked 0 ", "/ backoff 1 panic in th"}
		if !slices.Equal(got, want) {
			t.Fatalf("got %q, %v, want %q", got, err, want)
		}
		if page, err := r.List(ctx, 1, "deliver", items[1].ID, 2); !slices.Equal(page, items[2:4]) {
			t.Errorf("second page = %+v, %v; want the third and fourth items", page, err)
		}
		for key, want := range map[string]string{items[1].Key: "earlier item", "x": "malformed", "x-1-1-1": "unknown effect",
			"deliver-1-0-0": effects.ErrNotPending.Error()} {
			if err := r.Retry(ctx, 1, key); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("Retry(%s) returned %v, want %q", key, err, want)
			}
		}
		if err := errors.Join(r.Cancel(ctx, 1, items[1].Key), r.Cancel(ctx, 1, items[2].Key), r.Retry(ctx, 1, items[0].Key)); err != nil {
			t.Fatal(err)
		}
		awaitResults(t, s, "a/x/canceled abandoned", "a/x/flaky", "a/y/hang abandoned", "a/y/ok")
	})
}

// The leader loads only the first items of an unordered outbox. It must load more when those are deleted.
func TestEffectsStartAfterTheWaitingOnesAreDeleted(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var log attemptLog
		s, _ := open(t, log.service(orderedEffect().OrderBy(nil).Tenant(nil).Limit(1, time.Hour)), "")
		for _, parcel := range []string{"a//slow", "a//deleted", "a//ok"} {
			sendParcels(t, s, parcel)
			time.Sleep(200 * time.Millisecond)
		}
		if _, err := courierDelete.Call(t.Context(), s, "deleted"); err != nil {
			t.Fatal(err)
		}
		awaitResults(t, s, "a//ok", "a//slow")
	})
}

// Each round cancels an item at a different time close to the end of its attempt.
func TestCancelRacesWithEffectResult(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var log attemptLog
		c := servertest.Start(t, log.service(orderedEffect().Cancelable())(), 3)
		var want []string
		var canceled uint64
		for round := range 16 {
			s, parcel := c.Servers[leaderAmong(t, c.Servers)], fmt.Sprintf("a/%02d/slow", round)
			sendParcels(t, s, parcel)
			due := time.After(time.Second + time.Duration(round-6)*memnet.Latency/2)
			settle()
			items, err := s.EffectRunner().List(t.Context(), 1, "deliver", 0, 1)
			if len(items) != 1 {
				t.Fatalf("List = %+v, %v; want one item", items, err)
			}
			<-due
			if err := s.EffectRunner().Cancel(t.Context(), 1, items[0].Key); err == nil {
				parcel += " abandoned"
				canceled++
			} else if !errors.Is(err, effects.ErrNotPending) {
				t.Fatal(err)
			}
			want = append(want, parcel)
			awaitResults(t, s, want...)
		}
		var counted uint64
		for _, s := range c.Servers {
			counted += s.EffectRunner().Status(1)[0].AbandonedItems
		}
		if counted != canceled {
			t.Errorf("the status counts %d abandoned items, want %d", counted, canceled)
		}
	})
}

func TestInvalidEffectPolicies(t *testing.T) {
	t.Parallel()
	for want, effect := range map[string]statemachine.On[*courier]{
		"Backoff(0s, 1s)":      orderedEffect().Backoff(0, time.Second),
		"Backoff(2s, 1s)":      orderedEffect().Backoff(2*time.Second, time.Second),
		"Backoff(1s, 25h0m0s)": orderedEffect().Backoff(time.Second, 25*time.Hour),
		"MaxAge(-1s)":          orderedEffect().MaxAge(-time.Second),
	} {
		if _, err := statemachine.NewMachine(func() *courier { return new(courier) }, effect); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestAbandonmentWaitsForEveryMember(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var log attemptLog
		aged := log.service(orderedEffect().Backoff(time.Second, time.Second).MaxAge(time.Second).Cancelable())
		c := servertest.Start(t, log.service(orderedEffect())(), 3)
		upgrade := func(members ...int) {
			for _, i := range members {
				c.Kill(i)
				c.RestartWith(i, aged())
			}
			time.Sleep(5 * time.Second)
		}
		expectRetries := func() {
			t.Helper()
			if err := c.Servers[0].Node().Group(1).TransferLeadership(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			attempts := len(log.containing("fail"))
			time.Sleep(5 * time.Second)
			items, err := c.Servers[0].EffectRunner().List(t.Context(), 1, "deliver", 0, 1)
			if len(items) != 1 || len(log.containing("fail")) < attempts+3 {
				t.Fatalf("List = %+v, %v; want one item that is retried", items, err)
			}
			if err := c.Servers[0].EffectRunner().Cancel(t.Context(), 1, items[0].Key); !strings.Contains(fmt.Sprint(err), "every member") {
				t.Errorf("Cancel = %v, want a rejection", err)
			}
		}

		sendParcels(t, c.Servers[0], "a//fail")
		upgrade(0)
		if got, err := os.ReadFile(filepath.Join(c.Dirs[0], "cannot-abandon")); string(got) != "deliver\n" {
			t.Errorf("the stored list is %q, %v; its format must not change", got, err)
		}
		expectRetries()

		// The members that are up have not heard from the old one since they started.
		c.Kill(2)
		upgrade(0, 1)
		expectRetries()

		upgrade(2)
		awaitResults(t, c.Servers[0], "a//fail abandoned")

		c.Kill(2)
		upgrade(0, 1)
		sendParcels(t, c.Servers[0], "b//fail")
		awaitResults(t, c.Servers[0], "a//fail abandoned", "b//fail abandoned")
	})
}
