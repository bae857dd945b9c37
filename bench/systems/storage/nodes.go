package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/test/harness"
)

// restart kills the node under write load, optionally evicts its files from the page cache, and measures the time until it is ready.
func (b *benchmark) restart(ctx context.Context, name string, evict bool) error {
	var writers sync.WaitGroup
	defer writers.Wait()
	writing, stop := context.WithCancel(ctx)
	defer stop()
	writers.Go(func() { _, _ = b.row.Run(writing, b.dial) }) // The run is canceled, and has no result.
	time.Sleep(b.row.WarmUp + b.row.Duration/2)
	_, err := b.group.Fail(0, trial.Killed)
	stop()
	if err == nil && evict {
		err = filepath.WalkDir(filepath.Join(b.directory, "1"), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			return machine.Evict(ctx, path)
		})
	}
	if err != nil {
		return err
	}
	start := time.Now()
	if err := b.group.Recover(0, trial.Killed); err != nil {
		return err
	}
	b.samplers = append(b.samplers, machine.SampleMemory(b.group.Processes()[0]))
	err = trial.Await(ctx, "the restarted node is not ready", b.node.AdminClient().Ready)
	b.outcome.Record(name, time.Since(start).Seconds())
	return err
}

func (b *benchmark) member() harness.Member {
	return harness.Member{ID: 1, Peer: b.node.Peer, Client: b.node.Client, Admin: b.node.Admin}
}

func (b *benchmark) joinWithMemory(ctx context.Context, binary string) error {
	cost, err := b.join(ctx, binary, joinHooks{})
	b.outcome.Record("time to join by snapshot, in s", cost.seconds)
	b.outcome.Record("peak memory of the sender, in MiB", cost.senderMemory)
	b.outcome.Record("peak memory of the receiver, in MiB", cost.receiverMemory)
	return errors.Join(err, os.RemoveAll(filepath.Join(b.directory, "2")))
}

// joinCost is the duration of a join, and the peak memory and disk space of both nodes in MiB.
type joinCost struct {
	seconds                      float64
	senderMemory, receiverMemory float64
	senderSpace, receiverSpace   float64
}

// joinHooks are optional functions that join calls after it has measured the cost.
type joinHooks struct {
	// onReady is called while the learner is still running.
	onReady func()
	// onKilled is called before the learner is removed.
	onKilled func() error
}

// join adds a learner, waits until it has caught up, kills it, and removes it. Its files stay, because deleting them
// can stall the disk during the next measurement.
func (b *benchmark) join(ctx context.Context, binary string, hooks joinHooks) (cost joinCost, _ error) {
	a, err := servers.Addresses(3)
	if err != nil {
		return cost, err
	}
	index := len(b.group.Processes())
	m := harness.Member{ID: uint64(index + 1), Peer: a[0], Client: a[1], Admin: a[2], Join: true}
	file, name := filepath.Join(b.directory, "join.toml"), fmt.Sprint(m.ID)
	if err := harness.WriteConfig(file, "bench", []harness.Member{b.member(), m}, defaultRate); err != nil { // Only the sender's rate counts.
		return cost, err
	}
	if err := b.group.Start(name, binary, append([]string{"serve"}, harness.NodeArgs(file, m.ID, name)...)...); err != nil {
		return cost, err
	}
	sender, receiver, dir := b.group.Processes()[0], b.group.Processes()[index], filepath.Join(b.directory, name)
	senderMemory, receiverMemory := machine.SampleMemory(sender), machine.SampleMemory(receiver)
	senderSpace, receiverSpace := machine.SampleSpace(sender, filepath.Join(b.directory, "1")), machine.SampleSpace(receiver, dir)
	start, learner := time.Now(), harness.AdminClient{Address: m.Admin}
	add := fmt.Sprintf(`{"learn":[{"id":%d,"peer":%q,"client":%q,"admin":%q}]}`, m.ID, m.Peer, m.Client, m.Admin)
	if err := b.changeMembers(ctx, add); err != nil {
		return cost, err
	}
	if err := harness.Poll(ctx, 10*time.Minute, func() error { return learner.Ready(ctx) }); err != nil {
		return cost, err
	}
	cost = joinCost{time.Since(start).Seconds(), senderMemory(), receiverMemory(), senderSpace(), receiverSpace()}

	if hooks.onReady != nil {
		hooks.onReady()
	}
	if _, err := b.group.Fail(index, trial.Killed); err != nil {
		return cost, err
	}
	if hooks.onKilled != nil {
		err = hooks.onKilled()
	}
	return cost, errors.Join(err, b.changeMembers(ctx, fmt.Sprintf(`{"remove":[%d]}`, m.ID)))
}

func (b *benchmark) changeMembers(ctx context.Context, change string) error {
	return b.node.Post(ctx, "/v1/members", change, `{"membership":`)
}
