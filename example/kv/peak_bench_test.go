package main

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/proctest"
)

var benchLimit = flag.Int("kv.limit", 0, "MiB of limits.memory in BenchmarkPeakMemory; 0 = none")

// BenchmarkPeakMemory reports the peak resident set of three nodes with -kv.state MiB of values: while they are filled, while one
// of them replaces its state by a snapshot from the leader, and after a restart of all. It fails if a node exceeds -kv.limit.
func BenchmarkPeakMemory(b *testing.B) {
	const config = "[raft]\nbalance = false\n[snapshot]\nbytes = \"1024GiB\"\n[limits]\nmemory = \"%dMiB\"\n"
	c := proctest.New(b, proctest.Self(b), 3, fmt.Sprintf(config, *benchLimit))
	peak := func(phase string, nodes ...*proctest.Node) {
		most := 0
		for _, n := range nodes {
			most = max(most, peakMemory(b, n)>>20)
		}
		b.ReportMetric(float64(most), phase+"-MiB")
		if *benchLimit != 0 && most > *benchLimit {
			b.Errorf("%s: peak memory = %d MiB, want at most -kv.limit", phase, most)
		}
	}
	c.StartAll()
	c.Ready()
	leader := c.AwaitLeader()
	follower := c.Nodes[leader.ID%3]
	to, err := client.Open(client.Options{Addresses: []string{leader.Client}, Timeout: time.Minute})
	if err != nil {
		b.Fatal(err)
	}
	defer to.Close()
	for b.Loop() {
		fillKeys(b, to, *benchState<<20/benchValue)
		takeSnapshot(b, follower)
		b.ReportMetric(float64(leader.Report().Memory.LiveBytes>>20), "live-MiB")
		peak("fill", c.Nodes...)

		c.Kill(follower)
		for range 2 { // truncates the entries that the follower lacks from the leader's log
			fillKeys(b, to, 2048)
			takeSnapshot(b, leader)
		}
		missed := leader.Report().Groups[0].SnapshotIndex
		c.Start(follower)
		c.Ready()
		if index := follower.Report().Groups[0].SnapshotIndex; index < missed {
			b.Fatalf("follower's SnapshotIndex = %d, want at least %d", index, missed)
		}
		peak("install", follower)
		peak("send", leader)

		// One node has no snapshot, and replays the whole log.
		for _, n := range c.Nodes {
			c.Kill(n)
		}
		c.StartAll()
		c.Ready()
		peak("restart", c.Nodes...)
	}
	b.ReportMetric(0, "ns/op")
}
