package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/client"
)

// reading is what has happened up to a moment.
type reading struct {
	at           time.Time
	calls        int64
	user, kernel time.Duration // processor time of all nodes
}

// measure prints the figures of each round, and their medians.
func measure(ctx context.Context, c *client.Client, nodes []int) error {
	var rates, costs []float64
	before, err := read(ctx, c, nodes)
	if err != nil {
		return err
	}
	for range *rounds {
		time.Sleep(*duration)
		now, err := read(ctx, c, nodes)
		if err != nil {
			return err
		}
		calls := float64(now.calls - before.calls)
		user, kernel := float64((now.user-before.user).Microseconds())/calls, float64((now.kernel-before.kernel).Microseconds())/calls
		rate := calls / now.at.Sub(before.at).Seconds()
		fmt.Printf("%6.0f calls/s, %5.1f µs a call: %5.1f in the nodes, %5.1f in the kernel\n", rate, user+kernel, user, kernel)
		rates, costs, before = append(rates, rate), append(costs, user+kernel), now
	}
	slices.Sort(rates)
	slices.Sort(costs)
	fmt.Printf("%6.0f calls/s, %5.1f µs a call: medians\n", rates[len(rates)/2], costs[len(costs)/2])
	return nil
}

func read(ctx context.Context, c *client.Client, nodes []int) (r reading, err error) {
	if r.calls, err = transfers.Call(ctx, c, struct{}{}); err != nil {
		return r, err
	}
	r.at = time.Now()
	for _, id := range nodes {
		user, kernel, err := machine.CPUTime(id)
		if err != nil {
			return r, err
		}
		r.user, r.kernel = r.user+user, r.kernel+kernel
	}
	return r, nil
}
