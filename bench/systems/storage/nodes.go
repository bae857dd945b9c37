package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"strings"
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
	b.record(name, time.Since(start).Seconds())
	return err
}

// join adds a second node, and kills it once it has caught up. It is a learner, so the first node remains a quorum.
func (b *benchmark) join(ctx context.Context, binary string) error {
	a, err := servers.Addresses(3)
	if err != nil {
		return err
	}
	file := filepath.Join(b.directory, "join.toml")
	members := []harness.Member{{ID: 1, Peer: b.node.Peer, Client: b.node.Client, Admin: b.node.Admin},
		{ID: 2, Peer: a[0], Client: a[1], Admin: a[2], Join: true}}
	if err := harness.WriteConfig(file, "bench", members, tables); err != nil {
		return err
	}
	if err := b.group.Start("2", binary, append([]string{"serve"}, harness.NodeArgs(file, 2, "2")...)...); err != nil {
		return err
	}
	start, learner := time.Now(), harness.AdminClient{Address: a[2]}
	sender, receiver := machine.SampleMemory(b.group.Processes()[0]), machine.SampleMemory(b.group.Processes()[1])
	if err := b.addLearner(ctx, members[1]); err != nil {
		return err
	}
	if err := harness.Poll(ctx, 10*time.Minute, func() error { return learner.Ready(ctx) }); err != nil {
		return err
	}
	b.record("time to join by snapshot, in s", time.Since(start).Seconds())
	b.record("peak memory of the sender, in MiB", sender())
	b.record("peak memory of the receiver, in MiB", receiver())
	_, err = b.group.Fail(1, trial.Killed)
	return err
}

func (b *benchmark) addLearner(ctx context.Context, m harness.Member) error {
	change := fmt.Sprintf(`{"learn":[{"id":%d,"peer":%q,"client":%q,"admin":%q}]}`, m.ID, m.Peer, m.Client, m.Admin)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+b.node.Admin+"/v1/members", strings.NewReader(change))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && !strings.Contains(string(body), `{"membership":`) {
		err = fmt.Errorf("adding a learner: %q", body)
	}
	return err
}
