// Recovery measures how long a node takes to restart from a long log.
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/state"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

func main() { trial.MainFunc(run) }

// run measures one restart for each row. The row's Keys field is the number of commands in the log.
func run(ctx context.Context, task *trial.Task, out io.Writer) error {
	addresses, err := servers.Addresses(1)
	if err != nil {
		return err
	}
	for i, row := range task.Rows {
		options := node.Options{ClusterID: "bench", ID: 1, Members: []node.Member{{ID: 1, Address: addresses[0]}},
			Dir:             filepath.Join(task.Directory, fmt.Sprint(i)),
			SnapshotEntries: 1 << 40, SnapshotBytes: 1 << 50} // Disable snapshots, so the entire log is replayed.
		if err := write(ctx, options, row.Plan); err != nil {
			return fmt.Errorf("%s: %w", row.Name, err)
		}
		recovery, err := reopen(ctx, options, row.Plan)
		if err != nil {
			return fmt.Errorf("%s: %w", row.Name, err)
		}
		result := &load.Result{Seconds: recovery.Complete, PerSecond: float64(row.Keys) / recovery.Complete}
		if err := json.NewEncoder(out).Encode(trial.Outcome{Row: row.Name, Result: result, Recovery: recovery}); err != nil {
			return err
		}
	}
	return nil
}

const (
	writers   = 4096
	keysInUse = 10_000 // keeps the state small regardless of the log's length
)

// write fills the log of a new node.
func write(ctx context.Context, options node.Options, plan load.Plan) (err error) {
	n, group, err := open(options, newCounter(0))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	if err := trial.Await(ctx, "no leader", func(context.Context) error { return group.Ready() }); err != nil {
		return err
	}
	plan.Clients = writers
	propose := func(ctx context.Context, r load.Request) error {
		r.Key %= keysInUse
		_, err := group.Propose(ctx, state.Command(r))
		return err
	}
	dial := func(context.Context, int) (load.Conn, error) { return &trial.Caller{Do: propose}, nil }
	if err := load.Fill(ctx, plan, dial); err != nil {
		return err
	}
	// One more command persists the commit index of the earlier ones. Otherwise the restarted node would have to win an election
	// before it could apply them.
	return propose(ctx, load.Request{})
}

// reopen measures the node's restart and the baselines.
func reopen(ctx context.Context, options node.Options, plan load.Plan) (_ *trial.Recovery, err error) {
	log, err := findLog(filepath.Join(options.Dir, "wal"))
	if err != nil {
		return nil, err
	}
	r := &trial.Recovery{LogBytes: log.bytes, Apply: apply(plan)}
	// The host of a virtual machine may cache the disk. Read twice, so that the measured read and the
	// node both find that cache warm.
	for range 2 {
		if r.Read, err = log.read(ctx); err != nil {
			return nil, err
		}
	}
	if err := log.evict(ctx); err != nil {
		return nil, err
	}
	applied := newCounter(plan.Keys)
	start := time.Now()
	n, _, err := open(options, applied)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	r.Open = time.Since(start).Seconds()
	select {
	case <-applied.complete:
		r.Complete = time.Since(start).Seconds()
		return r, nil
	case <-n.Done():
		return nil, n.Err()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// apply returns the time in seconds that the state machine needs for the commands, without Raft or I/O.
func apply(plan load.Plan) float64 {
	var replica state.State
	command := state.Command(load.Request{Value: make([]byte, plan.ValueBytes)})
	start := time.Now()
	for i := range plan.Keys {
		binary.LittleEndian.PutUint32(command, uint32(i%keysInUse))
		replica.Apply(command)
	}
	return time.Since(start).Seconds()
}

func open(options node.Options, m statemachine.Machine) (*node.Node, *node.Group, error) {
	n, err := node.Open(options)
	if err != nil {
		return nil, nil, err
	}
	group, err := n.StartGroup(1, m)
	if err != nil {
		return nil, nil, errors.Join(err, n.Close())
	}
	return n, group, nil
}
