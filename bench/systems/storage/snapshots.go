package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/load"
)

var snapshotBytes = flag.Int64("snapshot-bytes", 0, "keep the state in memory, and measure writes across snapshots with this snapshot.bytes")

// measuredSnapshots is how many snapshots the node takes during the measurement. Each one after the first deletes an older one.
const measuredSnapshots = 3

// writeAcrossSnapshots runs the snapshots study.
func (b *benchmark) writeAcrossSnapshots(ctx context.Context, _ string) error {
	if err := b.fill(ctx); err != nil {
		return err
	}
	b.outcome.Metrics = nil
	if err := b.node.Post(ctx, "/v1/snapshots", `{"group":1}`, `{"index":`); err != nil {
		return err
	}

	var newest admin.Group
	space := machine.SampleSpace(b.group.Processes()[0], filepath.Join(b.directory, "1"))
	result, err := b.row.RunDuring(ctx, b.dial, func(func()) (err error) {
		newest, err = b.awaitSnapshots(ctx)
		time.Sleep(b.row.Duration) // includes the deletion that follows the last snapshot
		return err
	})

	b.outcome.Result = result
	b.outcome.Record("length of the run, in s", result.Seconds)
	b.outcome.Record("time to write the last snapshot, in s", newest.SnapshotTook)
	b.outcome.Record("writes per second", result.PerSecond)
	b.outcome.Record("median latency, in ms", result.Writes.P50)
	b.outcome.Record("p99, in ms", result.Writes.P99)
	b.outcome.Record("longest pause, in ms", result.Writes.Longest)
	b.outcome.Record("peak disk space, in MiB", space())
	if err != nil {
		return err
	}
	return b.measureHost(ctx, time.Duration(result.Seconds*float64(time.Second)))
}

// measureHost sends the same writes to a plain file for the given time, which shows the pauses that the host causes alone. The node
// is suspended meanwhile. Killing it would free its deleted files at once, which can stall the disk.
func (b *benchmark) measureHost(ctx context.Context, duration time.Duration) (err error) {
	if _, err := b.group.Fail(0, trial.Stopped); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.group.Recover(0, trial.Stopped)) }()

	loop := machine.SyncLoop{WritesPerSecond: b.row.Rate, WriteBytes: b.row.ValueBytes, WarmUp: b.row.WarmUp, Duration: duration}
	tail, err := loop.Run(ctx, b.directory)
	b.outcome.Record("plain fsync loop: p99, in ms", load.Milliseconds(tail.P99))
	b.outcome.Record("plain fsync loop: longest pause, in ms", load.Milliseconds(tail.Longest))
	return err
}

// awaitSnapshots waits until the node has finished measuredSnapshots further snapshots, and returns the status of its group.
func (b *benchmark) awaitSnapshots(ctx context.Context) (group admin.Group, _ error) {
	const pollInterval, timeout = 100 * time.Millisecond, time.Hour
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for seen := map[uint64]bool{}; len(seen) <= measuredSnapshots; time.Sleep(pollInterval) {
		var status admin.Status
		if err := b.node.AdminClient().GetJSON(ctx, "/v1/status?group=1", &status); err != nil {
			return group, fmt.Errorf("wait for snapshots: %w", err)
		}
		if len(status.Groups) != 1 {
			return group, errors.New("wait for snapshots: the node does not report its group")
		}
		group = status.Groups[0]
		seen[group.SnapshotIndex] = true
	}
	return group, nil
}
