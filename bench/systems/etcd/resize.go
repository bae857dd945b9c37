package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/test/harness"
)

// resizing is a cluster that starts with one member, for the disk study.
type resizing struct {
	cluster
	row     trial.Row
	outcome trial.Outcome
	peers   []string // the peer URLs, in the order of cluster.urls
	learner uint64   // the member ID of the last learner
}

// resize fills one member, adds a learner, writes at a fixed rate, adds another during such writes, and deletes
// 90 % of the keys.
func resize(ctx context.Context, task *trial.Task, out io.Writer) (err error) {
	a, err := servers.Addresses(6)
	if err != nil {
		return err
	}
	r := &resizing{row: task.Rows[0], outcome: trial.Outcome{Row: task.Rows[0].Name, Result: new(load.Result)}}
	r.row.WarmUp, r.row.Duration = task.WarmUp, task.Duration
	r.Group = servers.New(task.Directory)
	for pair := range slices.Chunk(a, 2) {
		r.urls, r.peers = append(r.urls, "http://"+pair[0]), append(r.peers, "http://"+pair[1])
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	for _, phase := range []func(context.Context) error{r.bootstrap, r.fill, r.joinIdle, r.write, r.joinDuringWrites, r.deleteMost} {
		if err := phase(ctx); err != nil {
			return err
		}
	}
	return json.NewEncoder(out).Encode(r.outcome)
}

// startMember starts the member with the given index. Member 0 bootstraps the cluster, and each other joins it alone.
func (r *resizing) startMember(i int) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	name, members, clusterState := "first", "first="+r.peers[0], "new"
	if i > 0 {
		name, clusterState = fmt.Sprint("learner", i), "existing"
		members += "," + name + "=" + r.peers[i]
	}
	return r.Start(name, self, "serve", name, r.urls[i], r.peers[i], members, clusterState)
}

func (r *resizing) bootstrap(ctx context.Context) (err error) {
	if err := r.startMember(0); err != nil {
		return err
	}
	return trial.Await(ctx, "etcd does not serve", func(ctx context.Context) error {
		if r.client == nil {
			if r.client, err = dial(r.urls[0]); err != nil {
				return err
			}
		}
		_, err := r.client.Get(ctx, keyOf(0))
		return err
	})
}

func keyOf(n int) string { return string(binary.BigEndian.AppendUint64(nil, uint64(n))) }

// runAll runs count operations in order. The transactions are small enough that a million operations make etcd compact its log, so
// that a new member needs a snapshot.
func (r *resizing) runAll(ctx context.Context, count int, operation func(i int) clientv3.Op) error {
	const batch = 80
	for first := 0; first < count; first += batch {
		var operations []clientv3.Op
		for i := first; i < min(first+batch, count); i++ {
			operations = append(operations, operation(i))
		}
		if _, err := r.client.Txn(ctx).Then(operations...).Commit(); err != nil {
			return err
		}
	}
	return nil
}

func (r *resizing) fill(ctx context.Context) error {
	value := strings.Repeat("v", r.row.ValueBytes)
	if err := r.runAll(ctx, r.row.Keys, func(i int) clientv3.Op { return clientv3.OpPut(keyOf(i), value) }); err != nil {
		return err
	}
	return r.recordSize(ctx, trial.SizeWhenFull, r.row.DataBytes())
}

func (r *resizing) joinIdle(ctx context.Context) error { return r.join(ctx, 1, trial.JoinTime) }

// joinDuringWrites replaces the killed learner, under the load of write. etcd's default is an unlimited rate.
func (r *resizing) joinDuringWrites(ctx context.Context) error {
	if _, err := r.client.MemberRemove(ctx, r.learner); err != nil {
		return err
	}

	during, err := r.writers().RunDuring(ctx, r.dialWriter, func(func()) error { return r.join(ctx, 2, trial.BusyJoinTime) })
	r.outcome.Record(trial.BusyJoinP99, during.Writes.P99)
	return err
}

// join adds the learner with the given index, records the time until it serves the last key, and then kills it.
func (r *resizing) join(ctx context.Context, i int, metric string) error {
	start := time.Now()
	added, err := r.client.MemberAddAsLearner(ctx, r.peers[i:i+1])
	if err != nil {
		return err
	}
	r.learner = added.Member.ID
	if err := r.startMember(i); err != nil {
		return err
	}

	hasLastKey := func(ctx context.Context, learner *clientv3.Client) error {
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond) // A longer wait would include gRPC's backoff.
		defer cancel()

		// After it has installed a snapshot, a learner may not start serving until it applies another entry.
		if _, err := r.client.Delete(ctx, "absent"); err != nil {
			return err
		}

		found, err := learner.Get(ctx, keyOf(r.row.Keys-1), clientv3.WithSerializable())
		if err == nil && found.Count == 0 {
			return errors.New("the learner is behind")
		}
		return err
	}
	if err := harness.Poll(ctx, 10*time.Minute, func() error { return withClient(ctx, r.urls[i], hasLastKey) }); err != nil {
		return err
	}
	r.outcome.Record(metric, time.Since(start).Seconds())
	_, err = r.Fail(i, trial.Killed)
	return err
}

// write measures the latency of writes to random keys.
func (r *resizing) write(ctx context.Context) error {
	result, err := r.writers().Run(ctx, r.dialWriter)
	r.outcome.Record(trial.WriteP99, result.Writes.P99)
	return err
}

func (r *resizing) writers() trial.Row {
	writers := r.row
	writers.Rate = trial.WriteRate
	return writers
}

func (r *resizing) dialWriter(context.Context, int) (load.Conn, error) {
	return &trial.Caller{Do: func(ctx context.Context, request load.Request) error {
		_, err := r.client.Put(ctx, keyOf(request.Key), string(request.Value))
		return err
	}}, nil
}

// deleteMost does not compact or defragment, because etcd leaves that to the operator.
func (r *resizing) deleteMost(ctx context.Context) error {
	err := r.runAll(ctx, r.row.Keys/trial.KeptEvery, func(i int) clientv3.Op {
		kept := i * trial.KeptEvery
		return clientv3.OpDelete(keyOf(kept+1), clientv3.WithRange(keyOf(kept+trial.KeptEvery)))
	})
	if err != nil {
		return err
	}
	return r.recordSize(ctx, trial.SizeAfter, r.row.DataBytes()/trial.KeptEvery)
}

func (r *resizing) recordSize(ctx context.Context, name string, dataBytes float64) error {
	status, err := r.client.Status(ctx, r.urls[0])
	if err == nil {
		r.outcome.Record(name, float64(status.DbSize)/dataBytes)
	}
	return err
}
