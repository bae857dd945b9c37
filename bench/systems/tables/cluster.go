package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/statemachine"
)

const (
	writers   = 64
	backfills = 3
)

// cluster is three processes and a client.
type cluster struct {
	dir, marker string
	group       *servers.Group
	nodes       []servers.Node
	client      *client.Client
}

// withCluster calls use with a new cluster, and removes that afterwards.
func withCluster(ctx context.Context, mode string, use func(*cluster) error) (err error) {
	c := new(cluster)
	if c.dir, err = os.MkdirTemp("", "tables"); err != nil {
		return err
	}
	c.group, c.marker = servers.New(c.dir), filepath.Join(c.dir, "version2")
	defer func() { err = errors.Join(err, c.group.Close(), os.RemoveAll(c.dir)) }()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if c.nodes, err = c.group.StartNodes(ctx, self, 3, false, "[upgrade]\nhold = true\n", "serve", mode, c.marker); err != nil {
		return err
	}
	addresses := []string{c.nodes[0].Client, c.nodes[1].Client, c.nodes[2].Client}
	if c.client, err = client.Open(client.Options{Addresses: addresses, Timeout: time.Minute}); err != nil {
		return err
	}
	defer c.client.Close()
	return use(c)
}

// runWriters calls write in closed loops while during runs, and returns the latencies in milliseconds.
func runWriters(write, during func() error) ([]float64, error) {
	latencies := make([][]float64, writers)
	running, stop := context.WithCancel(context.Background())
	var all errgroup.Group
	for i := range writers {
		all.Go(func() (err error) {
			for running.Err() == nil && err == nil {
				start := time.Now()
				err = write()
				latencies[i] = append(latencies[i], 1000*time.Since(start).Seconds())
			}
			return err
		})
	}
	err := during()
	stop()
	err = errors.Join(err, all.Wait())
	return slices.Concat(latencies...), err
}

func waitFor(d time.Duration) func() error {
	return func() error {
		time.Sleep(d)
		return nil
	}
}

// compareAtomic alternates the same load between two clusters.
func compareAtomic(ctx context.Context) error {
	value := strings.Repeat("v", 128)
	return withCluster(ctx, "plain", func(plain *cluster) error {
		return withCluster(ctx, "atomic", func(atomic *cluster) error {
			var ratios []float64
			for pair := range *pairs + 1 {
				writes := map[*cluster]float64{}
				for i := range 2 {
					c := []*cluster{plain, atomic}[(pair+i)%2]
					latencies, err := runWriters(func() error {
						_, err := set.Call(ctx, c.client, setArgs{rand.IntN(10_000), value})
						return err
					}, waitFor(*duration))
					if err != nil {
						return err
					}
					writes[c] = float64(len(latencies))
				}
				ratios = append(ratios, writes[atomic]/writes[plain])
			}
			ratios = ratios[1:] // the first pair warms up
			fmt.Printf("| 64 writers: atomic / plain | %.2f (quartiles %.2f and %.2f) |\n",
				quantile(ratios, 0.5), quantile(ratios, 0.25), quantile(ratios, 0.75))
			return nil
		})
	})
}

// measureBackfills compares the latency of writes to random rows before and during a backfill, each time on a new cluster.
func measureBackfills(ctx context.Context) error {
	var seconds, before, during []float64
	for range backfills {
		err := withCluster(ctx, "atomic", func(c *cluster) error {
			if err := c.fillAndUpgrade(ctx); err != nil {
				return err
			}
			write := func() error {
				_, err := put.Call(ctx, c.client, rowRange{rand.Uint64N(*rowCount), 1, rand.IntN(4)})
				return err
			}

			latencies, err := runWriters(write, waitFor(10**duration))
			if err != nil {
				return err
			}
			before = append(before, quantile(latencies, 0.99))

			start := time.Now()
			if latencies, err = runWriters(write, func() error { return c.backfill(ctx) }); err != nil {
				return err
			}
			seconds = append(seconds, time.Since(start).Seconds())
			during = append(during, quantile(latencies, 0.99))
			return nil
		})
		if err != nil {
			return err
		}
	}

	fmt.Printf("| backfill of %d rows: duration, median and range of %d runs | %s s |\n", *rowCount, backfills, medianAndRange(seconds))
	fmt.Printf("| write p99 before and during it | %s and %s ms |\n", medianAndRange(before), medianAndRange(during))
	return nil
}

func medianAndRange(values []float64) string {
	return fmt.Sprintf("%.1f (%.1f–%.1f)", quantile(values, 0.5), slices.Min(values), slices.Max(values))
}

// fillAndUpgrade adds the rows, and restarts each node with version 2, which stays on hold.
func (c *cluster) fillAndUpgrade(ctx context.Context) error {
	const batch = 1000
	for first := uint64(0); first < *rowCount; first += batch {
		if _, err := put.Call(ctx, c.client, rowRange{First: first, Count: batch}); err != nil {
			return err
		}
	}
	if err := os.WriteFile(c.marker, nil, 0o644); err != nil {
		return err
	}
	for i, n := range c.nodes {
		_, err := c.group.Fail(i, trial.Killed)
		if err := errors.Join(err, c.group.Recover(i, trial.Killed)); err != nil {
			return err
		}
		if err := trial.Await(ctx, "the restarted node is not ready", n.AdminClient().Ready); err != nil {
			return err
		}
	}
	return nil
}

// backfill activates version 2, and waits until its index is complete.
func (c *cluster) backfill(ctx context.Context) error {
	response, err := http.Post("http://"+c.nodes[0].Admin+"/v1/upgrade/finalize", "application/json", strings.NewReader("{}"))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("finalize: %s", response.Status)
	}
	for {
		if _, err := probe.Call(ctx, c.client, 0); !errors.Is(err, statemachine.ErrIndexing) {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}
