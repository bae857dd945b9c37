package torture

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"syscall"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
)

// Options say what to run. All fields are required.
type Options struct {
	Program  string        // the binary of example/kv
	Command  string        // the binary of cmd/connect
	Dir      string        // an empty directory for logs, data and artifacts
	Nodes    int           // 3 to 5
	Duration time.Duration // of the faults; their first round is always finished
	Seed     uint64        // of the schedule, the keys and the sizes in the configuration
	Out      io.Writer     // a line for each fault, and the summary
}

func (o Options) validate() error {
	var errs []error
	if o.Nodes < 3 || o.Nodes > 5 {
		errs = append(errs, fmt.Errorf("nodes = %d: want 3 to 5", o.Nodes))
	}
	if o.Duration < time.Second {
		errs = append(errs, fmt.Errorf("duration = %v: want at least 1s", o.Duration))
	}
	return errors.Join(errs...)
}

// run is the state of one run. Only its own goroutine uses it, except where a type says otherwise.
type run struct {
	options   Options
	random    *rand.Rand
	clock     clock
	cluster   *cluster
	cli       harness.CLI
	keys      *keyspace
	instances instances
	findings  *findings

	happened map[string]int // faults seen to happen, by name
	compared bool           // the histories end with reads of every key from every node
	kills    []int64        // when nodes were killed

	directories map[uint64]uint64 // incarnations by id, as the cluster knew them last
	outlived    int               // writes in sessions that were under way at a kill
	levels      string            // what was read at which level
	built       string            // what has succeeded on the structures
	failovers   []time.Duration
	recoveries  []time.Duration
	faulted     time.Duration // how long the faults went on while the clients worked
}

// Run tortures a cluster. It returns when all processes have ended and nothing is mounted any more;
// on anything but Valid, Options.Dir holds the history, the logs and the data of the nodes. A
// cancelled ctx ends the run early, with Inconclusive.
func Run(ctx context.Context, o Options) (Verdict, error) {
	if err := o.validate(); err != nil {
		return Inconclusive, err
	}
	r := &run{options: o, random: rand.New(rand.NewPCG(o.Seed, 1)), clock: clock{time.Now()},
		keys: newKeyspace(rand.New(rand.NewPCG(o.Seed, 2))), findings: &findings{},
		happened: map[string]int{}, directories: map[uint64]uint64{}}
	var err error
	r.cluster, err = newCluster(o.Dir, o.Program, o.Nodes, r.random, r.findings)
	if err != nil {
		return Inconclusive, err
	}
	r.cli = harness.CLI{Binary: o.Command, LogPath: filepath.Join(o.Dir, "operator.log"), Epoch: time.Now()}
	if err := r.torture(ctx); err != nil {
		r.findings.inconclusive("%v", err)
	}
	if ctx.Err() != nil {
		r.findings.inconclusive("%v", context.Cause(ctx))
	}
	kill(r.cluster.slots...)
	r.judge()
	err = errors.Join(r.keep(), r.cluster.close())
	r.summary()
	return r.findings.verdict(), err
}

// torture starts the cluster, runs the faults with the clients at work, and compares the nodes
// before and after a last kill of all of them.
func (r *run) torture(ctx context.Context) error {
	c := r.cluster
	if err := c.startAll(); err != nil {
		return err
	}
	if err := c.awaitReady(ctx, settleTime); err != nil {
		return err
	}
	if err := harness.Poll(ctx, 10*time.Second, c.checkBypass); err != nil {
		return err
	}
	w, err := startWorkload(ctx, c, r.clock, r.keys, &r.instances, r.findings)
	if err != nil {
		return err
	}
	err = errors.Join(r.faults(ctx), c.heal())
	w.end()
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	if err := r.compare(ctx, "after the faults"); err != nil {
		return r.unsettled(ctx, err)
	}
	if err := harness.Poll(ctx, 10*time.Second, c.checkBypass); err != nil {
		return err
	}
	kill(c.Nodes...)
	if err := c.startAll(); err != nil {
		return err
	}
	if err := r.compare(ctx, "after a kill of all"); err != nil {
		return r.unsettled(ctx, err)
	}
	r.terminate(c.Nodes...)
	return nil
}

// unsettled records that the cluster did not settle although nothing disturbed it.
func (r *run) unsettled(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		r.findings.violation("%v", err)
	}
	return nil
}

// terminate sends SIGTERM to the nodes at once and waits for them. Each must shut down cleanly.
func (r *run) terminate(nodes ...*process) {
	const limit = 30 * time.Second
	for _, p := range nodes {
		p.stop(syscall.SIGTERM)
	}
	for _, p := range nodes {
		select {
		case <-p.Exited():
			if code := p.Wait(); code != 0 {
				r.findings.violation("node %d ended with exit code %d after SIGTERM", p.id(), code)
			}
		case <-time.After(limit):
			r.findings.violation("node %d has not ended %v after SIGTERM", p.id(), limit)
			kill(p)
		}
	}
}
