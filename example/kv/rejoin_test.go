package main

import (
	"context"
	"flag"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/proctest"
)

var useDefaultDelay = flag.Bool("lost.default", false, "TestTwoLostDirectoriesOfFive waits for the default of replace_after")

// TestTwoLostDirectoriesOfFive deletes the directories of two of five members under load, the leader's first, and restarts both with
// the same configuration. They must become voters of all groups automatically. Then two other nodes are killed, so every write needs
// both rejoined members.
func TestTwoLostDirectoriesOfFive(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	extra := "[snapshot]\nentries = 200\n"
	if !*useDefaultDelay {
		extra += proctest.FastRejoin
	}
	d := newDrill(t, 5, extra)
	d.AwaitVoters()
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for _, g := range d.groups {
		for w := range 2 {
			writers.Go(func() { d.write(ctx, g, w) })
		}
	}
	d.awaitWrites(300)

	first := slices.Index(d.Nodes, d.AwaitLeader())
	nodes := slices.Concat(d.Nodes[first:], d.Nodes[:first])
	lost, dead := nodes[:2], nodes[2:4]
	var started []time.Time
	for _, n := range lost {
		d.Wipe(n)
		d.Start(n)
		started = append(started, time.Now())
		d.awaitWrites(50)
	}
	for i, n := range lost {
		d.AwaitRejoin(n, len(d.groups))
		t.Logf("node %d votes in all groups at most %v after its start", n.ID, time.Since(started[i]).Round(100*time.Millisecond))
	}
	d.AwaitVoters()

	for _, n := range dead {
		d.Kill(n)
	}
	d.awaitWrites(50)
	stop()
	writers.Wait()
	cutoffs := map[uint64]time.Time{}
	for _, g := range d.groups {
		cutoffs[g] = time.Now().Add(time.Hour) // no write may be missing
	}
	for _, n := range slices.Concat(lost, nodes[4:]) {
		d.check(n, cutoffs)
	}
}
