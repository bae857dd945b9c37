package server_test

import (
	"context"
	"errors"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/memory"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// reporter adds a report to its outbox every second. If the effect's result is true, the report is archived and sent again.
type reporter struct {
	Due     statemachine.Timers[int]
	Reports statemachine.Outbox[string]
	Archive statemachine.Map[int, string]
	Fired   int
}

const reportBytes = 512 << 10

var (
	startReports = statemachine.Write("start", func(r *reporter, m statemachine.Meta, _ struct{}) (bool, error) {
		r.Due.Set(0, m.Time)
		return true, nil
	})
	clearArchive = statemachine.Write("clear", func(r *reporter, _ statemachine.Meta, _ struct{}) (fired int, _ error) {
		r.Archive.DeleteFunc(func(int, string) bool { return true })
		return r.Fired, nil
	}).Frees()
)

// reportReceiver is down until isUp is set.
type reportReceiver struct{ isUp, archives atomic.Bool }

func (to *reportReceiver) service() server.Service {
	fire := func(r *reporter, m statemachine.Meta, key int) {
		r.Fired++
		r.Reports.Add(m, strings.Repeat("x", reportBytes))
		r.Due.Set(key, m.Time.Add(time.Second))
	}
	done := func(r *reporter, m statemachine.Meta, report string, archives bool, _ error) {
		if archives {
			r.Archive.Set(r.Archive.Len(), strings.Clone(report))
			r.Reports.Add(m, report)
		}
	}
	send := func(ctx context.Context, _ statemachine.Caller, _, _ string) (bool, error) {
		if !to.isUp.Load() {
			<-ctx.Done() // immediate failures would make the test decode the entire outbox repeatedly
			return false, errors.New("the receiver is down")
		}
		time.Sleep(200 * time.Millisecond) // virtual
		return to.archives.Load(), nil
	}
	return server.Typed(func() *reporter { return new(reporter) }, startReports, clearArchive,
		statemachine.Timer("report", func(r *reporter) *statemachine.Timers[int] { return &r.Due }, fire),
		statemachine.Effect("send", func(r *reporter) *statemachine.Outbox[string] { return &r.Reports }, done).Limit(1, time.Second).Bind(send))
}

// limitAboveHeap returns a memory limit of factor times the live heap, plus extra bytes. It is high
// enough that the gaps of earlier tests do not make a node full before its state does.
func limitAboveHeap(factor, extra int64) int64 {
	runtime.GC()
	runtime.GC() // pools release their items only in the second collection

	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	gaps := int64(stats.Sys - stats.HeapIdle - stats.HeapAlloc)
	return max(factor*memory.NewMonitor(0, nil).Live()+extra, 8*gaps)
}

// openReporters opens three nodes, of which only a follower has a memory limit, and stops the other follower. It returns the
// leader and the running follower's configuration.
func openReporters(t *testing.T, to *reportReceiver) (leader *server.Server, limited *config.Config) {
	var nodes []*server.Server
	configs := threeConfigs(t)
	for _, cfg := range configs {
		cfg.Raft.Balance = false
		if cfg.Node.ID == 3 {
			limited, cfg.Limits.Memory = cfg, limitAboveHeap(2, 64<<20) // the nodes share the heap of the tests
		}
		nodes = append(nodes, serve(t, cfg, to.service))
	}
	for _, s := range nodes {
		awaitReady(t, s)
	}
	if !nodes[0].IsLeader() {
		if err := nodes[0].Node().Group(1).TransferLeadership(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := startReports.Call(t.Context(), nodes[0], struct{}{}); err != nil {
		t.Fatal(err)
	}
	closeServer(t, nodes[1])
	return nodes[0], limited
}

// awaitMemory waits in virtual time until the memory status of a node satisfies a condition. The heap must stay below the limit.
func awaitMemory(t *testing.T, cfg *config.Config, what string, ok func(admin.Memory) bool) admin.Memory {
	t.Helper()
	for range 1000 {
		m := statusOf(t, cfg).Memory
		if m.LiveBytes > m.LimitBytes {
			t.Fatalf("the limit was exceeded before %s: %+v", what, m)
		}
		if ok(m) {
			return m
		}
		time.Sleep(time.Second)
	}
	t.Fatalf("timed out waiting until %s", what)
	return admin.Memory{}
}

// These tests are not parallel, because they measure the heap of the process.

func TestTimersAreSuspendedUntilTheOutboxDrains(t *testing.T) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		var to reportReceiver
		leader, cfg := openReporters(t, &to)
		fired := func() int { // uses a write, which would also fire overdue timers
			n, err := clearArchive.Call(t.Context(), leader, struct{}{})
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
		m := awaitMemory(t, cfg, "timers are suspended", func(m admin.Memory) bool { return m.TimersSuspended })
		time.Sleep(2 * time.Second)
		before := fired()
		time.Sleep(5 * time.Second)
		if after := fired(); after != before {
			t.Errorf("%d timers fired at %+v", after-before, m)
		}

		to.isUp.Store(true)
		awaitMemory(t, cfg, "the outbox has drained", func(m admin.Memory) bool { return !m.Full })
		time.Sleep(2 * time.Second)
		if fired() == before {
			t.Error("the timers did not resume")
		}
	})
}

func TestResultsThatGrowTheStateArePaused(t *testing.T) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		var to reportReceiver
		to.isUp.Store(true)
		to.archives.Store(true)
		leader, cfg := openReporters(t, &to)
		awaitMemory(t, cfg, "effects are paused", func(m admin.Memory) bool { return m.EffectsPaused })
		time.Sleep(10 * time.Second)
		awaitMemory(t, cfg, "the heap is measured", func(admin.Memory) bool { return true })

		to.archives.Store(false)
		if _, err := clearArchive.Call(t.Context(), leader, struct{}{}); err != nil {
			t.Fatal(err)
		}
		awaitMemory(t, cfg, "the node has recovered", func(m admin.Memory) bool { return !m.Full })
	})
}

// growingWaker grows whenever it is woken.
type growingWaker struct {
	Next  time.Time
	Items statemachine.Map[int, string]
}

func (h *growingWaker) NextWake() time.Time { return h.Next }

func (h *growingWaker) Wake(m statemachine.Meta) {
	h.Items.Set(h.Items.Len(), strings.Repeat("x", reportBytes))
	h.Next = m.Time.Add(time.Second)
}

func TestWakerThatGrowsTheStateGetsNoTicks(t *testing.T) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		size := statemachine.Read("size", func(h *growingWaker, _ struct{}) (int, error) { return h.Items.Len(), nil })
		cfg := anyPort(t)
		cfg.Limits.Memory = limitAboveHeap(2, 64<<20)
		s := serve(t, cfg, func() server.Service {
			return server.Typed(func() *growingWaker { return &growingWaker{Next: time.Unix(1, 0)} }, size)
		})
		awaitReady(t, s)
		awaitMemory(t, cfg, "ticks stop", func(m admin.Memory) bool { return m.EffectsPaused })
		time.Sleep(time.Second)
		before, _ := size.Call(t.Context(), s, struct{}{})
		time.Sleep(10 * time.Second)
		if after, err := size.Call(t.Context(), s, struct{}{}); err != nil || after != before {
			t.Errorf("the state grew from %d to %d items: %v", before, after, err)
		}
	})
}

func TestFullNodeNamesItsLargestConsumer(t *testing.T) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		var to reportReceiver
		cfg := anyPort(t)
		cfg.Limits.Memory = limitAboveHeap(4, 32<<20)
		s := serve(t, cfg, to.service)
		awaitReady(t, s)
		if _, err := startReports.Call(t.Context(), s, struct{}{}); err != nil {
			t.Fatal(err)
		}

		// A collection also counts the temporary copies of reports, so the first suspension may end between two requests.
		var metrics string
		m := awaitMemory(t, cfg, "status and metrics show that timers are suspended", func(m admin.Memory) bool {
			if m.TimersSuspended {
				metrics = metricsText(t, cfg, "/metrics")
			}
			return strings.Contains(metrics, "\nconnect_memory_pressure 2\n")
		})
		if !strings.Contains(m.Cause, "is outboxes") {
			t.Errorf("Cause = %q, want outboxes", m.Cause)
		}
		if want := `(?m)^connect_memory_consumer_bytes{consumer="outboxes"} [1-9]`; !regexp.MustCompile(want).MatchString(metrics) {
			t.Errorf("no metric matches %s:\n%s", want, metrics)
		}
		dial(t, cfg).expectFlat("start", "-MEMORYFULL memory full on node 1; not applied, reads and commands that free memory still work; "+
			"on node 1, the largest consumer is outboxes…")
	})
}
