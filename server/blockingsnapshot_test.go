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

// While the members take blocking snapshots, the cluster keeps responding and a quorum stays ready. With the shorter pause, the next
// snapshot is due before the previous member has finished, so staggering the snapshots by log index would not be enough.
func TestBlockingSnapshotsKeepClusterAvailable(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, pause := range []time.Duration{100 * time.Millisecond, 40 * time.Millisecond} {
		t.Run(pause.String(), func(t *testing.T) { testBlockingSnapshots(t, pause) })
	}
}

// testBlockingSnapshots runs the test with the given pause between each client's commands.
func testBlockingSnapshots(t *testing.T, pause time.Duration) {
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
		// repeat calls f until the test stops, slowly enough that the snapshots keep up with the log.
		repeat := func(f func()) {
			work.Go(func() {
				for ; ctx.Err() == nil && !t.Failed(); time.Sleep(pause) {
					f()
				}
			})
		}
		responses := make(chan time.Time, 1<<16)
		for _, cfg := range configs {
			c := dial(t, cfg)
			repeat(func() {
				if c.send("incr\r\n"); c.line()[0] != ':' {
					t.Errorf("node %d: incr failed", cfg.Node.ID)
				}
				responses <- time.Now()
			})
		}
		group := openClient(t, addresses...).Group(1)
		repeat(func() {
			start := time.Now()
			_, err := group.Read(t.Context(), client.Command("get"), client.Stale(0))
			if err != nil || time.Since(start) > slowSnapshot/2 {
				t.Errorf("stale read: %v after %v, while snapshots took %v", err, time.Since(start), slowSnapshot)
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

		close(responses)
		longest, last := time.Duration(0), <-responses
		for at := range responses {
			longest, last = max(longest, at.Sub(last)), at
		}
		if longest > electionTimeout*3/2 {
			t.Errorf("no client got a response for %v, while snapshots took %v", longest, slowSnapshot)
		}
	})
}

// unready returns the /readyz bodies of the nodes that are not ready. In virtual time, all probes arrive simultaneously.
func unready(t *testing.T, configs []*config.Config) []string {
	responses := make([]string, len(configs))
	var probes sync.WaitGroup
	for i, cfg := range configs {
		probes.Go(func() {
			if code, body := get(t, cfg, "/readyz"); code != http.StatusOK {
				responses[i] = body
			}
		})
	}
	probes.Wait()
	return slices.DeleteFunc(responses, func(response string) bool { return response == "" })
}
