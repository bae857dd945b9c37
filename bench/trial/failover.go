package trial

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/internal/operate/load"
)

// Failure is the way in which a leader fails.
type Failure string

// Supported failure modes.
const (
	Killed  Failure = "kill -9" // The kernel closes its connections.
	Stopped Failure = "SIGSTOP" // Its connections stay open, like those of a machine that has lost power.

	// These require delayed links and disks; see package servers.
	CutOff      Failure = "cut off from its peers"
	StalledDisk Failure = "stalled disk"
	SlowDisk    Failure = "300 ms per fsync"
	SlowLink    Failure = "links 200 ms slower"
)

// Cluster is a system whose servers run in their own processes.
type Cluster interface {
	// Leader returns the index of the server that should fail next. It returns an error unless all servers are healthy.
	Leader(ctx context.Context) (int, error)
	// Probes connects new clients for a row, which are closed when ctx is canceled. The failover is complete once every probe has
	// succeeded.
	Probes(ctx context.Context, row Row, leader int) ([]Probe, error)
	// Fail makes a server fail, and returns the time of the signal once it has taken effect.
	Fail(server int, how Failure) (time.Time, error)
	// Recover restarts or resumes the server.
	Recover(server int, how Failure) error
}

// Probe makes one attempt at an operation that needs a leader.
type Probe func(ctx context.Context) error

const (
	failuresPerRun = 10
	// probeInterval is the time between two attempts of a probe, and thus the resolution of a pause.
	probeInterval = 2 * time.Millisecond
	// heartbeatInterval is the default of both Connect and etcd.
	heartbeatInterval = 100 * time.Millisecond
	// stopTime exceeds an election timeout. Connect would take a shorter stop for a noisy machine, and wait longer the next time.
	stopTime = 1500 * time.Millisecond
	// settleTime is the minimum age of the connections before a stop. Connect's client identifies its node after 100 ms, and then
	// probes an idle connection with this period.
	settleTime = 300 * time.Millisecond
)

var failsOnce = flag.Bool("once", false, "measure one failure under a steady load")

// Failovers makes the leader fail repeatedly, and prints each row's failover times. The rows must have the same Failure, because
// they are measured concurrently.
func (t *Task) Failovers(ctx context.Context, c Cluster, out io.Writer) error {
	if *failsOnce {
		return t.Fault(ctx, c, out)
	}
	outcomes := make([]Outcome, len(t.Rows))
	for range failuresPerRun {
		pauses, err := failover(ctx, c, t.Rows)
		if err != nil {
			return err
		}
		for i, pause := range pauses {
			outcomes[i].Pauses = append(outcomes[i].Pauses, load.Milliseconds(pause))
		}
	}
	for i, outcome := range outcomes {
		outcome.Row, outcome.Result = t.Rows[i].Name, new(load.Result)
		if err := json.NewEncoder(out).Encode(outcome); err != nil {
			return err
		}
	}
	return nil
}

// failover makes the leader fail once, and returns how long each row's operation was unavailable.
func failover(ctx context.Context, c Cluster, rows []Row) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	leader, err := awaitLeader(ctx, c)
	if err != nil {
		return nil, err
	}
	time.Sleep(heartbeatInterval + rand.N(heartbeatInterval)) // Failures must not be in phase with the servers' ticks.
	probes := make([][]Probe, len(rows))
	for i, row := range rows {
		if probes[i], err = c.Probes(ctx, row, leader); err != nil {
			return nil, fmt.Errorf("%s: %w", row.Name, err)
		}
	}
	if rows[0].Failure == Stopped {
		time.Sleep(settleTime + rand.N(settleTime))
	}
	failed, err := c.Fail(leader, rows[0].Failure)
	if err != nil {
		return nil, err
	}
	pauses := make([]time.Duration, len(rows))
	var running errgroup.Group
	for i, row := range rows {
		running.Go(func() error {
			succeeded, err := awaitAll(ctx, probes[i])
			if err != nil {
				return fmt.Errorf("%s: no success after the leader failed: %w", row.Name, err)
			}
			pauses[i] = succeeded.Sub(failed)
			return nil
		})
	}
	if err := running.Wait(); err != nil {
		return nil, err
	}
	if rows[0].Failure == Stopped {
		time.Sleep(stopTime - time.Since(failed))
	}
	return pauses, c.Recover(leader, rows[0].Failure)
}

func awaitLeader(ctx context.Context, c Cluster) (leader int, _ error) {
	err := Await(ctx, "the cluster is not healthy", func(ctx context.Context) (err error) {
		leader, err = c.Leader(ctx)
		return err
	})
	return leader, err
}

// awaitAll returns the time at which the last of the probes first succeeded.
func awaitAll(ctx context.Context, probes []Probe) (time.Time, error) {
	var running errgroup.Group
	for _, p := range probes {
		running.Go(func() error { return p.await(ctx) })
	}
	err := running.Wait()
	return time.Now(), err
}

// await repeats the probe until it succeeds. It starts attempts without waiting for earlier ones, because a request that was sent to
// the failed leader would otherwise make it measure the client's timeout. The remaining attempts are canceled.
func (p Probe) await(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	succeeded := make(chan struct{})
	succeed := sync.OnceFunc(func() { close(succeeded) })
	for ticks := time.Tick(probeInterval); ; {
		go func() {
			if p(ctx) == nil {
				succeed()
			}
		}()
		select {
		case <-ticks:
		case <-succeeded:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
