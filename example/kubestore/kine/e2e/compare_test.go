package e2e

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	"golang.org/x/sync/errgroup"
)

var (
	rounds   = flag.Int("rounds", 2, "number of clusters that TestCompare starts per system and API")
	duration = flag.Duration("duration", 3*time.Second, "duration of each write workload")
)

// TestCompare measures the systems in the order A B B A, so that a drift in the machine's speed affects both alike.
func TestCompare(t *testing.T) {
	systems := map[string]func(*testing.T) *store{"kubestore": startKubestore, "etcd": startEtcd}
	apis := map[string]func(*testing.T, *store) api{"etcd API": openEtcdAPI, "API server": openKubeAPI}
	order := []string{"kubestore", "etcd"}
	results := &table{samples: map[string]map[string][]float64{}}
	for _, layer := range []string{"etcd API", "API server"} {
		for range *rounds {
			for _, system := range order {
				t.Run(layer+"/"+system, func(t *testing.T) {
					s := systems[system](t)
					record := func(metric string, value float64) { results.add(layer+" | "+metric, system, value) }
					trial{t, s, apis[layer](t, s), record}.run()
				})
			}
			slices.Reverse(order)
		}
	}
	commit, _ := output("git", "describe", "--always", "--dirty")
	kubernetes, _ := output("kube-apiserver", "--version")
	fmt.Printf("Commit %s, etcd %s, %s, %s, %d CPUs (%s).\n\n", commit, version.Version, kubernetes, runtime.Version(),
		runtime.NumCPU(), procField(t, "cpuinfo", `(?:model name|CPU part)\s*: (.*)`))
	results.print()
}

type table struct {
	rows    []string
	samples map[string]map[string][]float64 // by row and system
}

func (t *table) add(row, system string, value float64) {
	if t.samples[row] == nil {
		t.rows, t.samples[row] = append(t.rows, row), map[string][]float64{}
	}
	t.samples[row][system] = append(t.samples[row][system], value)
}

func (t *table) print() {
	fmt.Print("| measured at | median of | kubestore | etcd | ratio |\n|---|---|--:|--:|--:|\n")
	for _, row := range t.rows {
		ours, theirs := median(t.samples[row]["kubestore"]), median(t.samples[row]["etcd"])
		decimals := 0
		if min(ours, theirs) < 20 {
			decimals = 1
		}
		fmt.Printf("| %s | %.*f | %.*f | %.2f |\n", row, decimals, ours, decimals, theirs, ours/theirs)
	}
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

func millisecondsSince(start time.Time) float64 { return time.Since(start).Seconds() * 1000 }

func newName() string { return strings.ToLower(rand.Text()) }

func procField(t *testing.T, file, pattern string) string {
	data, err := os.ReadFile("/proc/" + file)
	check(t, err)
	return regexp.MustCompile(pattern).FindStringSubmatch(string(data))[1]
}

// trial measures one new cluster.
type trial struct {
	t     *testing.T
	store *store
	api
	record func(metric string, value float64)
}

func (r trial) run() {
	r.measureList()
	_, isEtcdAPI := r.api.(etcdAPI)
	watcher := r.api // an API server chooses the node that it watches
	if isEtcdAPI {
		leader := r.store.leader(r.t)
		r.measureWatchDelay("consecutive writes, watch on the leader", r.store.nodeAPI(r.t, leader), 0)
		watcher = r.store.nodeAPI(r.t, (leader+1)%3)
	}
	r.measureWatchDelay("consecutive writes", watcher, 0)
	r.measureWatchDelay("writes 20 ms apart", watcher, 20*time.Millisecond)
	r.measureWrites("1 client", 1)
	r.measureWrites("64 clients", 64)
	if isEtcdAPI { // an API server always watches
		stop := r.startWatch(watcher, func() {})
		r.measureWrites("64 clients and a watcher", 64)
		stop()
	}
	r.measureFailover()
	r.measureFailover()
}

// sum returns the total, over all nodes, of the number that pattern captures in /proc/PID/file.
func (r trial) sum(file, pattern string) (total float64) {
	for _, p := range r.store.processes {
		n, err := strconv.ParseFloat(procField(r.t, fmt.Sprint(p.PID(), "/", file), pattern), 64)
		check(r.t, err)
		total += n
	}
	return total
}

func (r trial) cpuSeconds() float64 {
	user, system := r.sum("stat", `\) (?:\S+ ){11}(\d+)`), r.sum("stat", `\) (?:\S+ ){12}(\d+)`)
	return (user + system) / 100
}

func (r trial) create() error {
	_, err := r.write(r.t.Context(), newName(), 0)
	return err
}

func (r trial) measureList() {
	const objects = 10_000
	var group errgroup.Group
	group.SetLimit(64)
	for range objects {
		group.Go(r.create)
	}
	check(r.t, group.Wait())
	r.record("10,000 objects: resident MiB per node", r.sum("status", `VmRSS:\s*(\d+)`)/3/1024)
	for range 5 {
		start := time.Now()
		if count, err := r.list(r.t.Context()); err != nil || count != objects {
			r.t.Fatalf("listed %d objects: %v", count, err)
		}
		r.record("10,000 objects: list, ms", millisecondsSince(start))
	}
}

func (r trial) startWatch(watcher api, onEvent func()) (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	revision, err := r.write(ctx, newName(), 0)
	check(r.t, err)
	go func() {
		if err := watcher.watch(ctx, revision, onEvent); ctx.Err() == nil {
			r.t.Errorf("the watch ended: %v", err)
		}
	}()
	return cancel
}

func (r trial) measureWatchDelay(workload string, watcher api, gap time.Duration) {
	arrivals := make(chan time.Time, 2) // a canceled watch may deliver another event
	defer r.startWatch(watcher, func() { arrivals <- time.Now() })()
	for range 100 {
		time.Sleep(gap)
		start := time.Now()
		check(r.t, r.create())
		select {
		case arrival := <-arrivals:
			r.record(workload+": watch delay, ms", arrival.Sub(start).Seconds()*1000)
		case <-time.After(time.Minute):
			r.t.Fatal("no watch event")
		}
	}
}

// measureWrites has each client create objects, and update each three times.
func (r trial) measureWrites(workload string, clients int) {
	latencies := make([][]float64, clients)
	start, cpu := time.Now(), r.cpuSeconds()
	var group errgroup.Group
	for client := range clients {
		group.Go(func() (err error) {
			var name string
			var revision int64
			for i := 0; err == nil && time.Since(start) < *duration; i++ {
				if i%4 == 0 {
					name, revision = newName(), 0
				}
				sent := time.Now()
				revision, err = r.write(r.t.Context(), name, revision)
				latencies[client] = append(latencies[client], millisecondsSince(sent))
			}
			return err
		})
	}
	check(r.t, group.Wait())
	all := slices.Concat(latencies...)
	r.record(workload+": writes/s", float64(len(all))/time.Since(start).Seconds())
	r.record(workload+": store CPU per write, µs", (r.cpuSeconds()-cpu)*1e6/float64(len(all)))
	slices.Sort(all)
	r.record(workload+": p99, ms", all[len(all)*99/100])
}

// measureFailover kills the leader and measures the time until a write succeeds. It starts a write every 5 ms, because a lost write
// blocks until its timeout.
func (r trial) measureFailover() {
	leader := r.store.leader(r.t)
	check(r.t, r.create())
	ctx, succeed := context.WithTimeout(r.t.Context(), time.Minute)
	defer succeed()
	start := time.Now()
	r.store.processes[leader].Kill()
	var writes sync.WaitGroup
	for ctx.Err() == nil {
		writes.Go(func() {
			if _, err := r.write(ctx, newName(), 0); err == nil {
				succeed()
			}
		})
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	r.record("no writes after `kill -9` of the leader, ms", millisecondsSince(start))
	writes.Wait()
	if ctx.Err() != context.Canceled {
		r.t.Fatal("no write succeeded after the kill")
	}
	r.store.start(r.t, leader)
}
