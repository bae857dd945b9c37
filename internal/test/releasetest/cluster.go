package releasetest

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/server"
)

// Cluster runs the current code on the data directories of a recording, in virtual time.
type Cluster struct {
	*servertest.Cluster

	t         *testing.T
	service   server.Service
	configure func(*config.Config)
}

// Start advances the clock to the time of the recording, so that nothing in it has expired. Then it
// starts the three members, and waits until they are ready. Call it inside nettest.Virtual.
//
// The test fails if a member logs a divergence.
func (r Recording[R]) Start(t *testing.T, service server.Service, configure func(*config.Config)) *Cluster {
	t.Helper()
	time.Sleep(time.Until(r.Time))

	var log bytes.Buffer
	t.Cleanup(func() { // runs after the members have stopped
		if bytes.Contains(log.Bytes(), []byte("replicas diverged")) {
			t.Error("the replicas have diverged")
		}
		if t.Failed() {
			t.Logf("the members' warnings:\n%s", &log)
		}
	})

	c := &Cluster{servertest.Start(t, service, 0), t, service, configure}
	c.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	for range 3 {
		i := c.Add(false)
		c.Dirs[i] = DataDir(r.Dir, c.Members[i].ID)
	}
	c.startStopped()
	return c
}

// Rejoin restarts node i with an empty directory, so that it receives the other members' data.
func (c *Cluster) Rejoin(i int) {
	c.t.Helper()
	c.Kill(i)
	must(c.t, os.RemoveAll(c.Dirs[i]))
	c.startStopped()
}

// RestartAfter kills all members, and starts them again after the given downtime.
func (c *Cluster) RestartAfter(downtime time.Duration) {
	c.t.Helper()
	for i := range c.Servers {
		c.Kill(i)
	}
	time.Sleep(downtime)
	c.startStopped()
}

// startStopped starts the members that do not run, and waits until all are ready.
func (c *Cluster) startStopped() {
	c.t.Helper()
	fastRejoin := func(cfg *config.Config) { cfg.Raft.ReplaceAfter = time.Second }
	for i, s := range c.Servers {
		if s == nil {
			c.RestartWith(i, c.service, fastRejoin, c.configure)
		}
	}

	ctx, cancel := context.WithTimeout(c.t.Context(), waittest.Timeout)
	defer cancel()
	for _, s := range c.Servers {
		must(c.t, s.WaitReady(ctx))
	}
}

// Retry calls attempt until it returns nil, and fails the test if that takes too long.
func Retry(t testing.TB, attempt func() error) {
	t.Helper()
	var last error
	done := func() bool {
		last = attempt()
		return last == nil
	}
	if err := waittest.Until(func() string { return "" }, done); err != nil {
		t.Fatalf("%v%v", err, last)
	}
}
