package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/client"
)

// cluster is a running setup with one client, which has the default options except for a longer timeout.
type cluster struct {
	setup
	dir       string
	members   []servers.Node
	processes []int
	client    *client.Client
	// cleanup runs after the nodes have exited.
	cleanup []func() error
}

// run starts a new cluster, calls measure, and removes the cluster. tables is added to the cluster file.
func (s setup) run(ctx context.Context, tables string, measure func(*cluster, context.Context) error) (err error) {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c := &cluster{setup: s}
	if c.dir, err = os.MkdirTemp(*directory, "connect-shards"); err != nil {
		return err
	}
	group := servers.New(c.dir)
	defer func() {
		err = errors.Join(err, group.Close(), os.RemoveAll(c.dir))
		for _, f := range c.cleanup {
			err = errors.Join(err, f())
		}
	}()
	if s.shards > 0 {
		tables += fmt.Sprintf("[shards]\ncount = %d\nreplicas = 3\n", s.shards)
	}
	if c.members, err = group.StartNodes(ctx, self, s.nodes, false, tables); err != nil {
		return err
	}
	c.processes = group.Processes()
	options := client.Options{Timeout: time.Minute}
	for _, m := range c.members {
		options.Addresses = append(options.Addresses, m.Client)
	}
	if c.client, err = client.Open(options); err != nil {
		return err
	}
	return errors.Join(measure(c, ctx), c.client.Close())
}

func (c *cluster) limitCPU() error {
	for _, process := range c.processes {
		remove, err := machine.LimitCPU(process, *quota)
		if err != nil {
			return err
		}
		c.cleanup = append(c.cleanup, remove)
	}
	return nil
}

// write starts the callers. Each sends the writes that next returns, until it returns false.
func (c *cluster) write(ctx context.Context, next func() (setArgs, bool)) (wait func() error) {
	writers, ctx := errgroup.WithContext(ctx)
	for range *callers {
		writers.Go(func() error {
			for args, ok := next(); ok; args, ok = next() {
				if _, err := set.Call(ctx, c.client, args); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return writers.Wait
}

// measureWrites returns the writes per second, and the number of cores that each node used.
func (c *cluster) measureWrites(ctx context.Context) (rate float64, cores []float64, err error) {
	const keys, value = 10_000, "0123456789abcdef"
	var writes atomic.Int64
	var isOver atomic.Bool
	wait := c.write(ctx, func() (setArgs, bool) {
		writes.Add(1) // the caller's previous write has succeeded
		return setArgs{rand.IntN(keys), value}, !isOver.Load()
	})
	cpuTimes := func() (times []time.Duration) {
		for _, process := range c.processes {
			user, kernel, readErr := machine.CPUTime(process)
			times, err = append(times, user+kernel), errors.Join(err, readErr)
		}
		return times
	}
	time.Sleep(*duration / 2)
	start, writesBefore, before := time.Now(), writes.Load(), cpuTimes()
	time.Sleep(*duration)
	seconds := time.Since(start).Seconds()
	rate = float64(writes.Load()-writesBefore) / seconds
	for i, after := range cpuTimes() {
		cores = append(cores, (after-before[i]).Seconds()/seconds)
	}
	isOver.Store(true)
	return rate, cores, errors.Join(err, wait())
}

var heapAlloc = regexp.MustCompile(`# HeapAlloc = (\d+)`)

// printStorage writes the values, and prints the size of each node's data directory, live heap and resident memory.
func (c *cluster) printStorage(ctx context.Context) error {
	var written atomic.Int64
	value := strings.Repeat("x", 1<<10)
	wait := c.write(ctx, func() (setArgs, bool) {
		key := int(written.Add(1))
		return setArgs{key, value}, key <= *values
	})
	if err := wait(); err != nil {
		return err
	}
	var disk, heap, resident []int64
	for i, m := range c.members {
		profile, err := m.Get(ctx, "/debug/pprof/heap?gc=1&debug=1")
		match := heapAlloc.FindStringSubmatch(profile)
		if match == nil {
			return errors.Join(errors.New("the heap profile has no HeapAlloc"), err)
		}
		bytes, _ := strconv.ParseInt(match[1], 10, 64)
		heap, resident = append(heap, bytes>>20), append(resident, machine.Resident(c.processes[i])>>20)
		disk = append(disk, directorySize(filepath.Join(c.dir, strconv.Itoa(i+1)))>>20)
	}
	fmt.Printf("%v, MiB per node: disk %v, live heap %v, resident %v\n", c.setup, disk, heap, resident)
	return nil
}

// directorySize returns the total size of the files in a directory. It ignores files that the node deletes meanwhile.
func directorySize(dir string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}
