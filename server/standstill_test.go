package server_test

import (
	"context"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// slow is a counter that cannot be frozen, and takes a while to write a snapshot.
type slow struct{ counter }

const slowSnapshot = 2500 * time.Millisecond

func (m *slow) Snapshot(w io.Writer) error {
	time.Sleep(slowSnapshot)
	return m.counter.Snapshot(w)
}

// While each member writes a snapshot, during which it applies nothing, the clients of all of them together go on to
// get answers, and a majority is ready. With the shorter pause the next snapshot is due before one member has written its own, so
// it would not be enough that the members write at different entries.
func TestSnapshotsStopNoService(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, pause := range []time.Duration{100 * time.Millisecond, 40 * time.Millisecond} {
		t.Run(pause.String(), func(t *testing.T) { snapshotsStopNoService(t, pause) })
	}
}

// snapshotsStopNoService has each client pause between its commands.
func snapshotsStopNoService(t *testing.T, pause time.Duration) {
	nettest.Virtual(t, func(t *testing.T) {
		const electionTimeout = time.Second // the default
		configs := threeConfigs(t)
		var addresses []string
		for _, cfg := range configs {
			cfg.Snapshot.Entries = 100
			addresses = append(addresses, cfg.Self().Client)
		}
		servers := serveAll(t, configs, func() server.Service {
			return server.RESP(new(slow), server.Write("incr", 1), server.Read("get", 1))
		})

		ctx, stop := context.WithCancel(t.Context())
		var work sync.WaitGroup
		defer work.Wait()
		defer stop()
		// repeat calls f until the work stops, so seldom that the log does not outgrow the snapshots.
		repeat := func(f func()) {
			work.Go(func() {
				for ; ctx.Err() == nil && !t.Failed(); time.Sleep(pause) {
					f()
				}
			})
		}
		answers := make(chan time.Time, 1<<16)
		for _, cfg := range configs {
			c := dial(t, cfg)
			repeat(func() {
				if c.send("incr\r\n"); c.line()[0] != ':' {
					t.Errorf("node %d does not count", cfg.Node.ID)
				}
				answers <- time.Now()
			})
		}
		group := openClient(t, addresses...).Group(1)
		repeat(func() {
			begun := time.Now()
			_, err := group.Read(t.Context(), client.Command("get"), client.Stale(0))
			if err != nil || time.Since(begun) > slowSnapshot/2 {
				t.Errorf("a read of any node: %v after %v, while snapshots took %v", err, time.Since(begun), slowSnapshot)
			}
		})
		repeat(func() {
			if down := unready(t, configs); len(down) > len(configs)/2 {
				t.Errorf("%d of %d members are not ready at the same time: %q", len(down), len(configs), down)
			}
		})
		await(t, "each member has written a snapshot", func() bool {
			return !slices.ContainsFunc(servers, func(s *server.Server) bool { return s.Node().Group(1).Status().SnapshotIndex == 0 })
		})
		stop()
		work.Wait()

		close(answers)
		longest, last := time.Duration(0), <-answers
		for at := range answers {
			longest, last = max(longest, at.Sub(last)), at
		}
		if longest > electionTimeout*3/2 {
			t.Errorf("no client had an answer for %v, while snapshots took %v", longest, slowSnapshot)
		}
	})
}

// unready asks all nodes whether they are ready, and returns the answers of those that are not. On the virtual clock the
// questions arrive at the same moment.
func unready(t *testing.T, configs []*config.Config) []string {
	answers := make([]string, len(configs))
	var asked sync.WaitGroup
	for i, cfg := range configs {
		asked.Go(func() {
			if code, body := get(t, cfg, "/readyz"); code != http.StatusOK {
				answers[i] = body
			}
		})
	}
	asked.Wait()
	return slices.DeleteFunc(answers, func(answer string) bool { return answer == "" })
}
