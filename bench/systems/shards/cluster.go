package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/client"
)

// cluster holds the node processes and the client that all writers share.
type cluster struct {
	processes []int
	client    *client.Client
	// cleanup runs after the nodes have exited.
	cleanup []func() error
}

// withCluster starts a new cluster, calls measure, and stops the cluster.
func withCluster(ctx context.Context, directory string, measure func(*cluster) error) (err error) {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c := new(cluster)
	group := servers.New(directory)
	defer func() {
		err = errors.Join(err, group.Close())
		for _, f := range c.cleanup {
			err = errors.Join(err, f())
		}
	}()
	// With default segments, a new node would spend its quota on preallocating the WAL.
	tables := "[log]\nsegment = \"4MiB\"\n"
	if *shards > 0 {
		tables += fmt.Sprintf("[shards]\ncount = %d\nreplicas = 3\n", *shards)
	}
	members, err := group.StartNodes(ctx, self, *nodes, false, tables)
	if err != nil {
		return err
	}
	c.processes = group.Processes()
	options := client.Options{Timeout: time.Minute}
	for _, m := range members {
		options.Addresses = append(options.Addresses, m.Client)
	}
	if c.client, err = client.Open(options); err != nil {
		return err
	}
	return errors.Join(measure(c), c.client.Close())
}

func (c *cluster) limitCPU() error {
	for _, process := range c.processes {
		remove, err := machine.LimitCPU(process, quota)
		if err != nil {
			return err
		}
		c.cleanup = append(c.cleanup, remove)
	}
	return nil
}

// measureWrites returns the writes per second, and the number of cores that each node used.
func (c *cluster) measureWrites(ctx context.Context, duration time.Duration) (rate float64, cores []float64, err error) {
	const keys, value = 10_000, "0123456789abcdef"
	var writes atomic.Int64
	var done atomic.Bool
	writers, ctx := errgroup.WithContext(ctx)
	for range callers {
		writers.Go(func() error {
			for !done.Load() {
				if _, err := set.Call(ctx, c.client, setArgs{rand.IntN(keys), value}); err != nil {
					return err
				}
				writes.Add(1)
			}
			return nil
		})
	}
	cpuTimes := func() (times []time.Duration) {
		for _, process := range c.processes {
			used, readErr := machine.TotalCPUTime([]int{process})
			times, err = append(times, used), errors.Join(err, readErr)
		}
		return times
	}
	time.Sleep(duration / 2) // Warm up.
	start, writesBefore, before := time.Now(), writes.Load(), cpuTimes()
	time.Sleep(duration)
	seconds := time.Since(start).Seconds()
	rate = float64(writes.Load()-writesBefore) / seconds
	for i, after := range cpuTimes() {
		cores = append(cores, (after-before[i]).Seconds()/seconds)
	}
	done.Store(true)
	return rate, cores, errors.Join(err, writers.Wait())
}
