package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/engine/shard"
)

// Probes implements [trial.Cluster]. Go clients are configured with all addresses, and connect to the leader first. Other clients
// use a surviving node.
func (c *cluster) Probes(ctx context.Context, row trial.Row, leader int) ([]trial.Probe, error) {
	var options client.Options
	for _, n := range slices.Concat(c.nodes[leader:], c.nodes[:leader]) {
		options.Addresses = append(options.Addresses, n.Client)
	}
	caller, err := client.Open(options)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = caller.Close() })
	survivor := c.nodes[(leader+1)%len(c.nodes)]

	switch operation := strings.TrimPrefix(row.Name, report.FailoverRow(row.Failure, "")); operation {
	case report.GoWrites:
		return warm(ctx, write(caller, "go"))
	case report.HTTPWrites:
		return warm(ctx, func(ctx context.Context) error { return writeHTTP(ctx, survivor.HTTP, "http", nil) })
	case report.KeyedWrites:
		return warm(ctx, func(ctx context.Context) error {
			return writeHTTP(ctx, survivor.HTTP, "http", http.Header{"Idempotency-Key": {rand.Text()}})
		})
	case report.RedisWrites:
		return warm(ctx, func(ctx context.Context) error { return writeRedis(ctx, survivor.Client) })
	case report.ShardWrites:
		return warm(ctx, writeToEachShard(caller)...)
	case report.Reads:
		return warm(ctx, readAbove(caller, "go", -1))
	case report.Watches:
		return watch(ctx, caller, survivor.HTTP)
	case report.Effects:
		before, err := submit.Call(ctx, caller, job{Key: "effect", BlockedIn: c.Processes()[leader]})
		return []trial.Probe{readAbove(caller, "effect", before)}, err
	case report.Timers:
		// The timer is due just after the failure.
		const lead, margin = 200 * time.Millisecond, 10 * time.Millisecond
		due := time.Now().Add(lead)
		before, err := schedule.Call(ctx, caller, timerArgs{Key: "timer", At: due})
		time.Sleep(time.Until(due) - margin)
		return []trial.Probe{readAbove(caller, "timer", before)}, err
	default:
		return nil, fmt.Errorf("unknown operation %q", operation)
	}
}

// warm runs each probe once, to establish its connection and session.
func warm(ctx context.Context, probes ...trial.Probe) ([]trial.Probe, error) {
	for _, probe := range probes {
		if err := trial.Await(ctx, "the probe fails on a healthy cluster", probe); err != nil {
			return nil, err
		}
	}
	return probes, nil
}

func write(caller *client.Client, key string) trial.Probe {
	return func(ctx context.Context) error {
		_, err := increment.Call(ctx, caller, keyArgs{key})
		return err
	}
}

func writeToEachShard(caller *client.Client) (probes []trial.Probe) {
	hasProbe := map[uint64]bool{}
	for i := 0; len(probes) < *shards; i++ {
		key := strconv.Itoa(i)
		if group := shard.Group(shard.Slot(key), *shards); !hasProbe[group] {
			hasProbe[group] = true
			probes = append(probes, write(caller, key))
		}
	}
	return probes
}

// readAbove returns a probe that succeeds if a counter exceeds a value.
func readAbove(caller *client.Client, key string, value int) trial.Probe {
	return func(ctx context.Context) error {
		counter, err := get.Call(ctx, caller, keyArgs{key})
		if err == nil && counter <= value {
			return errors.New("the counter is unchanged")
		}
		return err
	}
}

// watch starts a watch on the leader. Its probe writes over HTTP, so that the watch's client has to detect the failure without
// requests of its own, and succeeds when the watch has delivered a change.
func watch(ctx context.Context, caller *client.Client, survivor string) ([]trial.Probe, error) {
	const key = "watch"
	before, err := increment.Call(ctx, caller, keyArgs{key})
	if err != nil {
		return nil, err
	}
	started, changed := make(chan struct{}, 1), make(chan struct{})
	go func() {
		for counter, err := range get.Watch(ctx, caller, keyArgs{key}) {
			if err == nil && counter > before {
				close(changed)
				return
			}
			select {
			case started <- struct{}{}:
			default:
			}
		}
	}()
	probe := func(ctx context.Context) error {
		if err := writeHTTP(ctx, survivor, key, nil); err != nil {
			return err
		}
		return receive(ctx, changed)
	}
	return []trial.Probe{probe}, receive(ctx, started)
}

func receive(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func writeHTTP(ctx context.Context, address, key string, header http.Header) error {
	return trial.Post(ctx, "http://"+address+"/increment", `{"key":"`+key+`"}`, header)
}

func writeRedis(ctx context.Context, address string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := io.WriteString(conn, "increment redis\r\n"); err != nil {
		return err
	}
	reply, err := bufio.NewReader(conn).ReadString('\n')
	if err == nil && !strings.HasPrefix(reply, ":") {
		return errors.New(strings.TrimSpace(reply))
	}
	return err
}
