// Growth measures three servers that count votes, as the README's state machine does, with a large state in memory. With the
// arguments "serve", the name of a system and the value of -pointers, it runs as one of those servers.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/test/harness"
)

var (
	systemName  = flag.String("system", "", "connect-gomap, connect-map or hashicorp")
	hasPointers = flag.Bool("pointers", false, "store a pointer to a struct with a slice for each name, instead of a number")
)

const (
	members = 3
	// timeout limits each write, and each wait for a member. A large snapshot or restart can take minutes on a busy machine.
	timeout = 5 * time.Minute
	// fillBatch is the number of keys that one command inserts.
	fillBatch = 10_000
)

// memoryLimit returns each server's GOMEMLIMIT: about three times the data of the Go map, and a fixed amount for everything else.
func memoryLimit(keys int) int64 {
	bytesPerKey := int64(64)
	if *hasPointers {
		bytesPerKey += candidateBytes
	}
	return 256<<20 + 3*bytesPerKey*int64(keys)
}

// serveArgs returns the first arguments of a server.
func serveArgs() []string { return []string{"serve", *systemName, strconv.FormatBool(*hasPointers)} }

// cluster is the client of a system. A member is identified by its index in [servers.Group.Processes].
type cluster interface {
	fill(ctx context.Context, keys keyRange) error
	// vote returns the new count of the name.
	vote(ctx context.Context, name string) (int, error)
	leader(ctx context.Context) (member int, _ error)
	// prepareSnapshot does what an earlier snapshot would have done for that of the member. It is not measured.
	prepareSnapshot(ctx context.Context, member int) error
	// snapshot returns when the member has written a snapshot to disk.
	snapshot(ctx context.Context, member int) error
	// resign transfers leadership to another member, if this one is the leader.
	resign(ctx context.Context, member int) error
	// inspect reads the member's own state, which may be stale.
	inspect(ctx context.Context, member int, query inspectArgs) (inspection, error)
	Close() error
}

func main() {
	if len(os.Args) < 4 || os.Args[1] != "serve" {
		trial.MainFunc(run)
		return
	}

	*systemName, *hasPointers = os.Args[2], os.Args[3] == "true"
	os.Args = slices.Delete(os.Args, 1, 4)
	if *systemName != "hashicorp" {
		serveConnect()
		return
	}
	fmt.Fprintln(os.Stderr, serveHashicorp(os.Args[1:]))
	os.Exit(1)
}

type benchmark struct {
	group   *servers.Group
	cluster cluster
	row     trial.Row
	outcome trial.Outcome
	// member is the leader after the fill. It takes the snapshot, and is restarted.
	member int
	// checksum is the expected value of summary.Checksum, which is computed from the acknowledged writes.
	checksum atomic.Uint64
}

func run(ctx context.Context, task *trial.Task, out io.Writer) (err error) {
	b := &benchmark{group: servers.New(task.Directory), row: task.Rows[0]}
	defer func() { err = errors.Join(err, b.group.Close()) }()
	b.row.WarmUp, b.row.Duration, b.outcome.Row = task.WarmUp, task.Duration, b.row.Name
	self, err := os.Executable()
	if err != nil {
		return err
	}

	// The servers inherit these variables. The runtime of this process has read them already.
	limit := memoryLimit(b.row.Keys)
	if err := errors.Join(os.Setenv("GOMEMLIMIT", fmt.Sprint(limit)), os.Unsetenv("GOGC")); err != nil {
		return err
	}
	b.outcome.Record("memory limit, in MiB", float64(limit)/(1<<20))

	switch *systemName {
	case "connect-gomap", "connect-map":
		b.cluster, err = startConnect(ctx, b.group, self)
	case "hashicorp":
		b.cluster, err = startHashicorp(ctx, b.group, self)
	default:
		err = fmt.Errorf("-system %s: want connect-gomap, connect-map or hashicorp", *systemName)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.cluster.Close()) }()

	for _, step := range []func(context.Context) error{b.fill, b.prepareSnapshot, b.write, b.restart, b.verify} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return json.NewEncoder(out).Encode(b.outcome)
}

// fill gives each name one vote, and waits until all members are idle.
func (b *benchmark) fill(ctx context.Context) (err error) {
	for first := 0; first < b.row.Keys; first += fillBatch {
		keys := keyRange{first, min(first+fillBatch, b.row.Keys)}
		if err := b.cluster.fill(ctx, keys); err != nil {
			return fmt.Errorf("fill: %w", err)
		}
		for name := range keys.names() {
			b.checksum.Add(weight(name))
		}
	}

	for member := range members {
		if _, err := b.awaitVotes(ctx, member, nameOf(b.row.Keys-1), 1); err != nil {
			return err
		}
	}
	if err := trial.Settle(ctx, b.group.Processes()); err != nil {
		return err
	}
	b.member, err = b.cluster.leader(ctx)
	return err
}

func (b *benchmark) prepareSnapshot(ctx context.Context) error {
	if err := b.cluster.prepareSnapshot(ctx, b.member); err != nil {
		return fmt.Errorf("prepare the snapshot: %w", err)
	}
	return nil
}

// write measures the steady load, and then the same load across a snapshot.
func (b *benchmark) write(ctx context.Context) error {
	warmUp := b.row
	warmUp.WarmUp, warmUp.Duration = 0, b.row.WarmUp
	if _, err := warmUp.Run(ctx, b.dialer(ctx)); err != nil {
		return err
	}
	steady, err := b.measure(ctx, "steady", func() error { return sleep(ctx, b.row.Duration) })
	if err != nil {
		return err
	}

	var took time.Duration
	across, err := b.measure(ctx, "snapshot", func() error {
		if err := b.resetPause(ctx); err != nil {
			return err
		}

		start := time.Now()
		if err := b.cluster.snapshot(ctx, b.member); err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
		took = time.Since(start)

		if _, err := b.catchUp(ctx); err != nil {
			return err
		}
		return sleep(ctx, b.row.Duration/10)
	})
	if err != nil {
		return err
	}

	state, err := b.catchUp(ctx)
	b.outcome.Result = steady
	b.outcome.Record("snapshot: duration, in s", took.Seconds())
	b.outcome.Record("longest pause of clients, in ms", max(steady.Writes.Longest, across.Writes.Longest))
	b.outcome.Record("longest pause of the member, in ms", load.Milliseconds(state.LongestPause))
	return err
}

// resetPause makes the member forget its pauses, including the one between two loads. In the steady phase, the shared disk sometimes
// stalls all members for longer than a snapshot does.
func (b *benchmark) resetPause(ctx context.Context) error {
	if _, err := b.catchUp(ctx); err != nil {
		return err
	}
	_, err := b.inspect(ctx, b.member, inspectArgs{ResetsPause: true})
	return err
}

// measure runs the load until action returns, and records the metrics of that phase.
func (b *benchmark) measure(ctx context.Context, phase string, action func() error) (*load.Result, error) {
	processes := b.group.Processes()
	before, err := machine.TotalCPUTime(processes)
	if err != nil {
		return nil, err
	}

	stopSampling := machine.SampleMemory(processes[b.member])
	result, err := b.row.RunDuring(ctx, b.dialer(ctx), func(func()) error { return action() })
	peak := stopSampling()
	if err != nil {
		return nil, err
	}
	if result.Writes.Count == 0 {
		return nil, fmt.Errorf("%s: no write has completed; raise -duration", phase)
	}

	after, err := machine.TotalCPUTime(processes)
	b.outcome.Record(phase+": writes per second", result.PerSecond)
	b.outcome.Record(phase+": p99, in ms", result.Writes.P99)
	b.outcome.Record(phase+": CPU time per write, in µs", float64((after-before).Microseconds())/float64(result.Writes.Count))
	b.outcome.Record(phase+": peak memory, in MiB", peak)
	return result, err
}

// restart kills the member, and measures the time until it has applied the last write again. The member is a follower by then, so
// the time includes no election.
func (b *benchmark) restart(ctx context.Context) error {
	name := nameOf(0)
	votes, err := b.vote(ctx, name)
	if err != nil {
		return err
	}
	if err := b.cluster.resign(ctx, b.member); err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	if _, err := b.group.Fail(b.member, trial.Killed); err != nil {
		return err
	}

	start := time.Now()
	if err := b.group.Recover(b.member, trial.Killed); err != nil {
		return err
	}
	stopSampling := machine.SampleMemory(b.group.Processes()[b.member])
	_, err = b.awaitVotes(ctx, b.member, name, votes)
	b.outcome.Record("restart: time, in s", time.Since(start).Seconds())
	b.outcome.Record("restart: peak memory, in MiB", stopSampling())
	return err
}

// verify fails unless the restarted member has exactly the acknowledged votes.
func (b *benchmark) verify(ctx context.Context) error {
	state, err := b.inspect(ctx, b.member, inspectArgs{Summarize: true})
	if err != nil {
		return err
	}
	if want := (summary{Keys: b.row.Keys, Checksum: b.checksum.Load()}); state.Summary != want {
		return fmt.Errorf("the restarted member has the state %+v, want %+v", state.Summary, want)
	}
	return nil
}

// dialer returns connections that vote. They use ctx instead of the load's context, so that the end of a phase abandons no write,
// whose outcome would be unknown.
func (b *benchmark) dialer(ctx context.Context) load.Dial {
	vote := func(_ context.Context, r load.Request) error {
		_, err := b.vote(ctx, nameOf(r.Key))
		return err
	}
	return func(context.Context, int) (load.Conn, error) { return &trial.Caller{Do: vote}, nil }
}

func (b *benchmark) vote(ctx context.Context, name string) (int, error) {
	votes, err := b.cluster.vote(ctx, name)
	if err == nil {
		b.checksum.Add(weight(name))
	}
	return votes, err
}

// catchUp waits until the member has applied all writes that were acknowledged before the call.
func (b *benchmark) catchUp(ctx context.Context) (inspection, error) {
	name := nameOf(0)
	votes, err := b.vote(ctx, name)
	if err != nil {
		return inspection{}, err
	}
	return b.awaitVotes(ctx, b.member, name, votes)
}

// awaitVotes waits until a member has counted at least the given votes for a name.
func (b *benchmark) awaitVotes(ctx context.Context, member int, name string, votes int) (state inspection, err error) {
	err = harness.Poll(ctx, timeout, func() (err error) {
		state, err = b.inspect(ctx, member, inspectArgs{Name: name})
		if err == nil && state.Votes < votes {
			return fmt.Errorf("member %d has %d votes for %s, want %d", member, state.Votes, name, votes)
		}
		return err
	})
	return state, err
}

// inspect rejects a response from another member, to which a client may have turned.
func (b *benchmark) inspect(ctx context.Context, member int, query inspectArgs) (inspection, error) {
	state, err := b.cluster.inspect(ctx, member, query)
	if want := b.group.Processes()[member]; err == nil && state.Process != want {
		return state, fmt.Errorf("process %d responded, want %d", state.Process, want)
	}
	return state, err
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
