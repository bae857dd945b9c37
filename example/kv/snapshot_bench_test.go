package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/statemachine"
)

var benchState = flag.Int("kv.state", 64, "MiB of state in BenchmarkWritesDuringSnapshot")

const (
	benchValue = 1024  // size of the initial values
	benchWrite = 16    // size of the values written during the measurement
	benchRate  = 20000 // writes per second
	benchTime  = 15 * time.Second
)

// BenchmarkWritesDuringSnapshot fills three nodes, and then sends an open-loop load of 20,000 writes per second. It measures write
// latency without snapshots, and while all nodes take one concurrently. Run it with -kv.state=1024 -benchtime 1x for a state of 1 GiB.
func BenchmarkWritesDuringSnapshot(b *testing.B) {
	c := proctest.New(b, proctest.Self(b), 3, "[snapshot]\nentries = 1000000000\nbytes = \"1024GiB\"\n")
	c.StartAll()
	c.Ready()
	leader := c.AwaitLeader()
	to, err := client.Open(client.Options{Addresses: []string{leader.Client}, Inflight: 1 << 17, Timeout: time.Minute})
	if err != nil {
		b.Fatal(err)
	}
	defer to.Close()
	keys := *benchState << 20 / benchValue
	fillKeys(b, to, keys)
	for b.Loop() {
		report(b, "quiet", writeAtRate(b, to, keys, func() {}))
		report(b, "cut", writeAtRate(b, to, keys, func() {
			var snapshots sync.WaitGroup
			for _, n := range c.Nodes {
				snapshots.Go(func() { takeSnapshot(b, n) })
			}
			snapshots.Wait()
		}))
	}
	b.ReportMetric(0, "ns/op")
	for _, n := range c.Nodes {
		b.ReportMetric(float64(peakMemory(b, n))/float64(*benchState<<20), fmt.Sprintf("memory/state-%d", n.ID))
	}
}

func report(b *testing.B, name string, took []time.Duration) {
	slices.Sort(took)
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	b.ReportMetric(ms(took[len(took)/2]), name+"-p50-ms")
	b.ReportMetric(ms(took[len(took)*999/1000]), name+"-p99.9-ms")
	b.ReportMetric(ms(took[len(took)-1]), name+"-max-ms")
}

func set(key int, value string) statemachine.Request {
	return statemachine.Request{Command: client.Command("set", "key"+strconv.Itoa(key), value)}
}

func benchText(r *rand.Rand) string {
	value := make([]byte, benchValue)
	for i := range value {
		value[i] = 'a' + byte(r.Uint32N(26))
	}
	return string(value)
}

func fillKeys(b *testing.B, to *client.Client, keys int) {
	b.Helper()
	value := benchText(rand.New(rand.NewPCG(1, 1)))
	var fills sync.WaitGroup
	for f := range 8 {
		fills.Go(func() {
			var pending []statemachine.Pending
			for key := f; key < keys; key += 8 {
				if pending = append(pending, to.Start(b.Context(), set(key, value))); len(pending) == 256 {
					await(b, pending)
					pending = pending[:0]
				}
			}
			await(b, pending)
		})
	}
	fills.Wait()
}

func await(b *testing.B, pending []statemachine.Pending) {
	for _, p := range pending {
		if reply, err := p.Wait(b.Context()); err != nil || !bytes.Equal(reply, []byte("+OK\r\n")) {
			b.Errorf("set: %q, %v", reply, err)
		}
	}
}

// writeAtRate writes for benchTime, and returns each write's latency, measured from its scheduled time.
func writeAtRate(b *testing.B, to *client.Client, keys int, background func()) []time.Duration {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute+benchTime)
	defer cancel()
	type write struct {
		due     time.Time
		pending statemachine.Pending
	}
	random := rand.New(rand.NewPCG(2, 2))
	value := benchText(random)[:benchWrite]
	started, took := make(chan write, 1<<17), make([]time.Duration, 0, int(benchTime.Seconds())*benchRate)
	var running sync.WaitGroup
	running.Go(func() {
		for w := range started {
			if _, err := w.pending.Wait(ctx); err != nil {
				b.Errorf("set: %v", err)
			}
			took = append(took, time.Since(w.due))
		}
	})
	start := time.Now()
	running.Go(func() {
		<-time.After(benchTime / 10)
		background()
	})
	for i := range cap(took) {
		due := start.Add(time.Duration(i) * time.Second / benchRate)
		if ahead := time.Until(due); ahead > time.Millisecond {
			time.Sleep(ahead)
		}
		started <- write{due, to.Start(ctx, set(keys+random.IntN(100000), value))}
	}
	close(started)
	running.Wait()
	return took
}

func takeSnapshot(b *testing.B, n *proctest.Node) {
	start := time.Now()
	response, err := http.Post("http://"+n.Admin+"/v1/snapshots", "application/json", strings.NewReader("{}"))
	if err != nil {
		b.Error(err)
		return
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		b.Errorf("node %d: snapshot failed: %s", n.ID, response.Status)
	}
	b.Logf("node %d took its snapshot in %v", n.ID, time.Since(start))
}

// peakMemory returns a node's peak resident set size in bytes.
func peakMemory(b *testing.B, n *proctest.Node) int {
	b.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	if err != nil {
		b.Skip("needs /proc: ", err)
	}
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	kib, err := strconv.Atoi(strings.Fields(rest)[0])
	if err != nil {
		b.Fatal(err)
	}
	return kib << 10
}
