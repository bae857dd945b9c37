package main

import (
	"context"
	"errors"
	"flag"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/diskspace"
	"github.com/connectraft/connect/internal/test/harness"
)

var (
	joins   = flag.Bool("join", false, "measure only joins, at an unlimited rate and at the default rate")
	deletes = flag.Bool("delete", false, "with -join, also measure the file size after deleting 90 % of the keys")
)

// resize runs the phases of the disk study.
func (b *benchmark) resize(ctx context.Context, binary string) error {
	if err := b.fill(ctx); err != nil {
		return err
	}
	b.outcome.Metrics = nil // The time to fill is not comparable, because other systems receive every value over the network.
	cost, err := b.join(ctx, binary, joinHooks{onKilled: func() error { return b.writeAtFixedRate(ctx) }})
	if err != nil {
		return err
	}
	b.outcome.Record(trial.JoinTime, cost.seconds)
	b.recordPeaks("that join", cost)
	if _, err := b.joinDuringWrites(ctx, binary, trial.BusyJoinTime, trial.BusyJoinP99); err != nil {
		return err
	}

	if err := b.restartAtDefaultRate(ctx); err != nil {
		return err
	}
	if cost, err = b.join(ctx, binary, joinHooks{}); err != nil {
		return err
	}
	b.outcome.Record("join at the default rate, in s", cost.seconds)
	b.outcome.Record("file size / default rate, in s", b.stateBytes()/float64(config.Default().Snapshot.Rate))
	b.outcome.Record(trial.SizeWhenFull, b.stateBytes()/b.row.DataBytes())
	cost, err = b.joinDuringWrites(ctx, binary, "join at the default rate with 1,000 writes/s, in s", "p99 during that join, in ms")
	b.recordPeaks("the last join", cost)
	if err != nil || !*deletes {
		return err
	}
	return b.deleteMost(ctx)
}

// writeAtFixedRate measures the latency of writes to random keys. Their rate is fixed, so that a pause counts for every write that it
// delays. It must run at the same point as etcd's measurement: after the first join, and before any large file is deleted.
func (b *benchmark) writeAtFixedRate(ctx context.Context) error {
	writers := b.row
	writers.Rate = trial.WriteRate
	result, err := writers.Run(ctx, b.dial)
	if err != nil {
		return err
	}

	b.outcome.Record(trial.WriteP99, result.Writes.P99)
	return writers.Profile(ctx, b.dial, b.profiles, map[string]trial.Profiler{"leader": b.node.Profile})
}

// joinDuringWrites measures a join under the load of writeAtFixedRate, and records its time and the writes' p99 under these names.
func (b *benchmark) joinDuringWrites(ctx context.Context, binary, timeMetric, p99Metric string) (cost joinCost, _ error) {
	writers := b.row
	writers.Rate = trial.WriteRate
	during, err := writers.RunDuring(ctx, b.dial, func(stop func()) (err error) {
		cost, err = b.join(ctx, binary, joinHooks{onReady: stop})
		return err
	})

	b.outcome.Record(timeMetric, cost.seconds)
	b.outcome.Record(p99Metric, during.Writes.P99)
	return cost, err
}

func (b *benchmark) recordPeaks(join string, cost joinCost) {
	b.outcome.Record("sender's peak memory in "+join+", in MiB", cost.senderMemory)
	b.outcome.Record("receiver's peak memory in "+join+", in MiB", cost.receiverMemory)
	b.outcome.Record("sender's peak disk space in "+join+", in MiB", cost.senderSpace)
	b.outcome.Record("receiver's peak disk space in "+join+", in MiB", cost.receiverSpace)
}

func (b *benchmark) restartAtDefaultRate(ctx context.Context) error {
	if err := harness.WriteConfig(filepath.Join(b.directory, "cluster.toml"), "bench", []harness.Member{b.member()}, defaultRate); err != nil {
		return err
	}
	_, err := b.group.Fail(0, trial.Killed)
	if err := errors.Join(err, b.group.Recover(0, trial.Killed)); err != nil {
		return err
	}
	return trial.Await(ctx, "the restarted node is not ready", b.node.AdminClient().Ready)
}

// deleteMost deletes nine of every ten keys, and waits a limited time for the file to shrink.
func (b *benchmark) deleteMost(ctx context.Context) error {
	const (
		batch         = 4000
		wantedRatio   = 3
		waitDurations = 24
	)
	for key := 0; key < b.row.Keys; key += batch {
		if _, err := thin.Call(ctx, b.client, keyRange{key, key + batch}); err != nil {
			return err
		}
	}
	ratio := func() float64 { return b.stateBytes() / (b.row.DataBytes() / trial.KeptEvery) }
	start := time.Now()
	for ratio() > wantedRatio && time.Since(start) < waitDurations*b.row.Duration && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
	}
	b.outcome.Record(trial.SizeAfter, ratio())
	b.outcome.Record("wait for that size, in s", time.Since(start).Seconds())
	return ctx.Err()
}

func (b *benchmark) stateBytes() float64 {
	return float64(diskspace.DirSize(filepath.Join(b.directory, "1", "state")))
}
