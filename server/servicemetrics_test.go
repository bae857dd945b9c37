package server_test

import (
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type enqueueArgs struct{ ID uint64 }

var enqueueJob = statemachine.Write("enqueue", func(q *Queue, _ statemachine.Meta, a enqueueArgs) (int, error) {
	q.Jobs.Set(a.ID, "job")
	return q.Jobs.Len(), nil
}).Key("ID")

func gaugedQueue(more ...statemachine.On[*Queue]) server.Service {
	return server.Typed(NewQueue, append(more, enqueueJob, Depth)...).WithGauge("queue_depth", "Jobs.", Depth)
}

func enqueueJobs(t *testing.T, caller statemachine.Caller, count uint64) {
	t.Helper()
	for id := range count {
		if _, err := enqueueJob.Call(t.Context(), caller, enqueueArgs{id}); err != nil {
			t.Fatal(err)
		}
	}
}

var depthSeries = regexp.MustCompile(`(?m)^queue_depth\{group="(\d+)"\} (\d+)$`)

// scrapeDepths returns queue_depth by group.
func scrapeDepths(t *testing.T, cfg *config.Config) map[string]int {
	t.Helper()
	depths := make(map[string]int)
	for _, match := range depthSeries.FindAllStringSubmatch(metricsText(t, cfg, "/metrics"), -1) {
		depths[match[1]], _ = strconv.Atoi(match[2])
	}
	return depths
}

func TestGaugeReportsEachGroup(t *testing.T) {
	t.Parallel()
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				cfg := anyPort(t)
				cfg.State.Storage = storage
				s := openWith(t, cfg, gaugedQueue(), server.Options{})
				if err := s.CreateGroup(t.Context(), 2); err != nil {
					t.Fatal(err)
				}
				enqueueJobs(t, s, 3)
				enqueueJobs(t, s.Group(2), 1)

				if got, want := fmt.Sprint(scrapeDepths(t, cfg)), "map[1:3 2:1]"; got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			})
		})
	}
}

func TestGaugeReportsShardsWithoutALeader(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var cfg *config.Config
		c := servertest.Start(t, gaugedQueue(), 3, func(c *config.Config) {
			c.Shards.Count = 2
			if c.Node.ID == 1 {
				cfg = c
			}
		})
		enqueueJobs(t, c.Client(nettest.Dialer(t)), 10)
		time.Sleep(5 * time.Second) // virtual time; all replicas apply the writes
		c.Kill(1)
		c.Kill(2)
		time.Sleep(time.Minute) // virtual time; any leader steps down

		depths, sum := scrapeDepths(t, cfg), 0
		for _, depth := range depths {
			sum += depth
		}
		if len(depths) != 2 || sum != 10 {
			t.Errorf("got %v, want 10 jobs in 2 shards", depths)
		}
	})
}

// undescribed is a collector whose metrics cannot be checked at startup.
type undescribed func(chan<- prometheus.Metric)

func (undescribed) Describe(chan<- *prometheus.Desc)           {}
func (u undescribed) Collect(samples chan<- prometheus.Metric) { u(samples) }

func TestFaultyMetricsAffectNoOthers(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var hangs atomic.Int32
		release := make(chan struct{})
		defer close(release)
		hang := func() float64 { hangs.Add(1); <-release; return 0 }
		panicking := statemachine.Read("panicking", func(*Queue, struct{}) (int, error) { panic("in a read") })
		counter := prometheus.NewCounter(prometheus.CounterOpts{Name: "mails_total"})
		counter.Add(7)

		service := gaugedQueue(panicking).
			WithGauge("faulty_panicking_read", "", panicking).
			WithMetrics(counter,
				prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "faulty_hanging"}, hang),
				prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "faulty_panicking"}, func() float64 { panic("in a function") }),
				undescribed(func(chan<- prometheus.Metric) { panic("in a collector") }),
				undescribed(prometheus.NewGauge(prometheus.GaugeOpts{Name: "connect_groups", Help: "faulty_"}).Collect))
		cfg, log := anyPort(t), new(logBuffer)
		s := openWith(t, cfg, service, server.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})

		for jobs := range uint64(3) {
			enqueueJobs(t, s, jobs)
			text := metricsText(t, cfg, "/metrics")
			for _, want := range []string{"connect_groups 1", "mails_total 7", fmt.Sprintf(`queue_depth{group="1"} %d`, jobs)} {
				if !strings.Contains(text, "\n"+want+"\n") {
					t.Errorf("scrape %d lacks %s", jobs, want)
				}
			}
			if strings.Contains(text, "faulty_") {
				t.Errorf("scrape %d has a faulty metric:\n%s", jobs, text)
			}
		}

		if got := hangs.Load(); got != 1 {
			t.Errorf("the function that hangs was called %d times, want 1", got)
		}
		for _, want := range []string{`faulty_hanging\": still running`, "in a read", "in a function", "in a collector"} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("the log lacks %q", want)
			}
		}
	})
}

// A slow read blocks its group, but neither the scrape nor Connect's metrics.
func TestScrapeSurvivesABlockedGroup(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		release := make(chan struct{})
		slow := statemachine.Read("slow", func(*Queue, struct{}) (int, error) { <-release; return 5, nil })
		cfg := anyPort(t)
		s := openWith(t, cfg, gaugedQueue(slow).WithGauge("slow", "", slow), server.Options{})

		if text := metricsText(t, cfg, "/metrics"); !strings.Contains(text, "\nconnect_groups 1\n") {
			t.Errorf("the scrape lacks connect_groups:\n%s", text)
		}
		close(release)
		enqueueJobs(t, s, 1)
		if text := metricsText(t, cfg, "/metrics"); !strings.Contains(text, `slow{group="1"} 5`) {
			t.Errorf("the gauge has not returned:\n%s", text)
		}
	})
}

func TestInvalidMetricsPreventStartup(t *testing.T) {
	t.Parallel()
	vector := func(name string) prometheus.Collector {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name}, []string{"kind"})
	}
	for want, service := range map[string]server.Service{
		`"connect_groups": want a name`: gaugedQueue().WithGauge("connect_groups", "", Depth),
		`"queue depth": want a name`:    gaugedQueue().WithGauge("queue depth", "", Depth),
		`"": want a name`:               gaugedQueue().WithGauge("", "", Depth),
		`"go_goroutines": want a name`:  gaugedQueue().WithMetrics(vector("go_goroutines")),
		`"queue_depth": duplicate`:      gaugedQueue().WithGauge("queue_depth", "Jobs.", Depth),
		`"queue_depth": a previously`:   gaugedQueue().WithMetrics(vector("queue_depth")),
		"a collector is nil":            gaugedQueue().WithMetrics(nil),
		"depth is not a read":           server.Typed(NewQueue, enqueueJob).WithGauge("queue_depth", "", Depth),
	} {
		s, err := server.Open(anyPort(t), service, nil)
		if err == nil {
			_ = s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %s", err, want)
		}
	}
}
