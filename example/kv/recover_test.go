package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

var (
	rounds = flag.Int("recover.rounds", 1, "how many clusters lose a majority of their disks")
	seed   = flag.Uint64("recover.seed", 2, "seed of the first round; odd seeds use five nodes")
)

// TestLostMajority kills a majority of the nodes under load, and recovers the cluster from the remaining disks.
func TestLostMajority(t *testing.T) {
	fulltest.Only(t)
	for i := range *rounds {
		s := *seed + uint64(i)
		t.Run(fmt.Sprint("seed ", s), func(t *testing.T) {
			t.Parallel()
			randomDrill(t, s).run()
		})
	}
}

// drill is the fixture for disk-loss tests: a cluster of three groups, and a record of its acknowledged writes.
type drill struct {
	*testing.T
	*proctest.Cluster
	operator *proctest.Operator
	random   *rand.Rand
	groups   []uint64
	client   *client.Client

	inFlight []chan error // for each group, the result of a command that was in flight when the quorum was lost

	mu    sync.Mutex
	acked map[uint64]map[string]time.Time // by group and key
}

func randomDrill(t *testing.T, seed uint64) *drill {
	random := rand.New(rand.NewPCG(seed, 0))
	// Some survivors have snapshots, and others the whole log.
	d := newDrill(t, 3+2*int(seed%2), fmt.Sprintf("[snapshot]\nentries = %d\n", []int{20, 60, 10_000}[random.IntN(3)]))
	d.random = random
	return d
}

// newDrill starts a cluster; extra is appended to its configuration.
func newDrill(t *testing.T, size int, extra string) *drill {
	d := &drill{T: t, operator: proctest.NewOperator(t, "../../cmd/connect"), acked: map[uint64]map[string]time.Time{}}
	d.Cluster = proctest.New(t, proctest.Self(t), size, extra)
	d.StartAll()
	d.Ready()
	d.groups = []uint64{1, 2, 3}
	d.operator.Run("group create 2 3 --admin", d.Nodes[0].Admin)
	var addresses []string
	for _, n := range d.Nodes {
		addresses = append(addresses, n.Client)
	}
	var err error
	if d.client, err = client.Open(client.Options{Addresses: addresses, Timeout: waittest.Max}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.client.Close() })
	for _, g := range d.groups {
		d.acked[g] = map[string]time.Time{}
	}
	return d
}

func (d *drill) run() {
	lost, survivors := d.loseMajority()
	dirs := d.dirsOf(survivors)
	if code, output := d.operator.Try("recover --config", d.Config, "--apply", d.dirsOf(d.Nodes)); code != 1 ||
		!strings.Contains(output, "a quorum has survived") {
		d.Errorf("recover with the directories of all members: exit code %d, want 1:\n%s", code, output)
	}
	output := d.operator.Run("recover --config", d.Config, dirs)
	cutoffs := d.cutoffs(d.operator.Run("recover --json --config", d.Config, dirs))
	words := strings.Split(strings.TrimSpace(output), "\n")
	command, ok := strings.CutPrefix(strings.TrimSpace(words[len(words)-1]), "connect ")
	if !ok {
		d.Fatalf("the last line is not a command: %s", output)
	}
	d.operator.Run(command)
	var survivor *proctest.Node
	for _, n := range survivors {
		if strings.Contains(output, fmt.Sprintf("with member %d as its only member", n.ID)) {
			survivor = n
		}
	}
	d.Start(survivor)
	for i, ended := range d.inFlight {
		if err := <-ended; err != nil {
			d.Errorf("group %d: the session did not survive the recovery: %v", d.groups[i], err)
		}
	}
	d.check(survivor, cutoffs)
	d.restartLost(survivor, lost)
	d.grow(survivor)
	d.check(survivor, cutoffs)
}

func (d *drill) dirsOf(nodes []*proctest.Node) string {
	var dirs []string
	for _, n := range nodes {
		dirs = append(dirs, n.Dir)
	}
	return strings.Join(dirs, " ")
}

// loseMajority kills a majority of the nodes while clients write to all groups, and then kills the survivors too.
func (d *drill) loseMajority() (lost, survivors []*proctest.Node) {
	ctx, stop := context.WithCancel(context.Background())
	var sessions []*client.Session
	for _, g := range d.groups {
		session, err := d.client.Group(g).OpenSession(ctx)
		if err == nil {
			_, err = session.Do(ctx, client.Command("INCR", "once"))
		}
		if err != nil {
			d.Fatal(err)
		}
		sessions = append(sessions, session)
		for _, n := range d.Nodes { // any survivor must have the session and its counter, even if it lags later
			if got := in(d.T, n, int(g), "exists once")[0]; got != ":1" {
				d.Fatalf("group %d on node %d does not have the counter: %s", g, n.ID, got)
			}
		}
	}
	var writers sync.WaitGroup
	for _, g := range d.groups {
		for w := range 4 {
			writers.Go(func() { d.write(ctx, g, w) })
		}
	}
	nodes := slices.Clone(d.Nodes)
	d.random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	lost, survivors = nodes[:len(nodes)/2+1], nodes[len(nodes)/2+1:]
	d.awaitWrites(50 + d.random.IntN(150))
	for _, n := range survivors { // suspend some survivors, so that they lag when the majority is lost
		if d.random.IntN(2) == 0 {
			if err := n.Signal(syscall.SIGSTOP); err != nil {
				d.Fatal(err)
			}
			d.awaitWrites(20)
		}
	}
	for _, n := range lost {
		d.Kill(n)
	}
	for _, session := range sessions {
		ended := make(chan error, 1)
		d.inFlight = append(d.inFlight, ended)
		go func() { ended <- incrementToTwo(session) }()
	}
	for _, n := range survivors {
		d.Kill(n)
	}
	stop()
	writers.Wait()
	return lost, survivors
}

// incrementToTwo increments the counter, which is 1 on all members, and expects 2. It blocks until the cluster is recovered.
func incrementToTwo(s *client.Session) error {
	ctx, cancel := context.WithTimeout(context.Background(), waittest.Max)
	defer cancel()
	r, err := s.Do(ctx, client.Command("INCR", "once"))
	if err == nil && string(r.Answer) != ":2\r\n" {
		err = fmt.Errorf("INCR = %q, want 2", r.Answer)
	}
	return err
}

// awaitWrites waits until each group has acknowledged the given number of additional writes.
func (d *drill) awaitWrites(more int) {
	d.Helper()
	count := func(g uint64) int64 {
		d.mu.Lock()
		defer d.mu.Unlock()
		return int64(len(d.acked[g]))
	}
	for _, g := range d.groups {
		done := func() int64 { return count(g) }
		want := done() + int64(more)
		d.Await(fmt.Sprintf("group %d has %d more writes", g, more), func() bool { return done() >= want })
	}
}

// write sets a sequence of distinct keys. Even-numbered writers use a session.
func (d *drill) write(ctx context.Context, group uint64, writer int) {
	g := d.client.Group(group)
	do := g.Write
	if writer%2 == 0 {
		session, err := g.OpenSession(ctx)
		if err != nil {
			if ctx.Err() == nil {
				d.Errorf("open a session of group %d: %v", group, err)
			}
			return
		}
		do = session.Do
	}
	for i := 0; ctx.Err() == nil; i++ {
		key := fmt.Sprintf("%d-%d", writer, i)
		if _, err := do(ctx, client.Command("SET", key, "x")); err != nil {
			continue // unknown, or not applied
		}
		now := time.Now()
		d.mu.Lock()
		d.acked[group][key] = now
		d.mu.Unlock()
	}
}

// cutoffs parses a dry run's output, and returns for each group the time before which no write may be missing.
func (d *drill) cutoffs(output string) map[uint64]time.Time {
	cutoffs := map[uint64]time.Time{}
	for line := range strings.Lines(output) {
		var row struct {
			Group uint64
			Best  bool
			Until time.Time
		}
		if err := json.Unmarshal([]byte(line), &row); err != nil {
			d.Fatalf("%v: %s", err, line)
		}
		if row.Best {
			cutoffs[row.Group] = row.Until
		}
	}
	if len(cutoffs) != len(d.groups) {
		d.Fatalf("groups %v, want %v", cutoffs, d.groups)
	}
	return cutoffs
}

// check verifies that node n has every write that was acknowledged before its group's cutoff.
func (d *drill) check(n *proctest.Node, cutoffs map[uint64]time.Time) {
	d.Helper()
	one, err := client.Open(client.Options{Addresses: []string{n.Client}})
	if err != nil {
		d.Fatal(err)
	}
	defer one.Close()
	for _, g := range d.groups {
		keys := slices.Sorted(maps.Keys(d.acked[g]))
		missing := 0
		for i, value := range d.get(one.Group(g), keys) {
			if at := d.acked[g][keys[i]]; value != "x" {
				missing++
				if at.Before(cutoffs[g]) {
					d.Errorf("group %d lacks %s, acknowledged at %v, before the cutoff %v", g, keys[i], at, cutoffs[g])
				}
			}
		}
		d.Logf("group %d: %d of %d acknowledged writes are missing", g, missing, len(keys))
	}
}

// get returns the values of keys.
func (d *drill) get(g *client.Group, keys []string) (values []any) {
	d.Helper()
	for some := range slices.Chunk(keys, 5000) {
		values = append(values, d.mget(g, some)...)
	}
	return values
}

func (d *drill) mget(g *client.Group, keys []string) (values []any) {
	d.Helper()
	d.Await("the group serves reads", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), waittest.Timeout)
		defer cancel()
		r, err := g.Read(ctx, client.Command("MGET", keys...), client.Linearizable)
		if err != nil {
			return false
		}
		value, err := r.Value()
		if err != nil {
			d.Fatal(err)
		}
		values = value.([]any)
		return true
	})
	return values
}

// restartLost starts lost members on their old disks, and checks that they are rejected.
func (d *drill) restartLost(survivor *proctest.Node, lost []*proctest.Node) {
	restarted := lost[:len(lost)-1] // all of them would form a quorum of the old cluster
	for _, n := range restarted {
		d.Start(n)
	}
	for _, n := range restarted {
		d.Await(fmt.Sprintf("member %d is rejected", n.ID), func() bool {
			_, body := n.Get("/v1/status")
			return strings.Contains(string(body), "recovered without node "+strconv.FormatUint(n.ID, 10))
		})
		if code, _ := n.Get("/readyz"); code == 200 {
			d.Errorf("member %d of the previous generation is ready", n.ID)
		}
	}
	d.Await("the survivor serves", func() bool {
		code, _ := survivor.Get("/readyz")
		return code == 200
	})
	for _, n := range restarted {
		d.Kill(n)
	}
}

// grow adds new members.
func (d *drill) grow(survivor *proctest.Node) {
	added := d.Add(2)
	for _, n := range added {
		d.Start(n)
	}
	d.operator.Run("member add", added[0].Admin, added[1].Admin, "--admin", survivor.Admin)
	d.operator.Run("status --wait --admin", survivor.Admin)
}
