package server_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/proctest"
	"github.com/connectraft/connect/server"
)

// asSlow, as the name of the test binary, makes it serve a slow.
const asSlow = "slow"

// slow is a counter that cannot be frozen, and takes a while to write a snapshot.
type slow struct{ counter }

const slowSnapshot = 2500 * time.Millisecond

func (m *slow) Snapshot(w io.Writer) error {
	time.Sleep(slowSnapshot)
	return m.counter.Snapshot(w)
}

func serveSlow() {
	if filepath.Base(os.Args[0]) == asSlow {
		server.Main(server.RESP(new(slow), server.Write("incr", 1), server.Read("get", 1)))
	}
}

// While each member writes a snapshot, during which it applies nothing, the clients of all of them together go on to
// get answers, and a majority is ready.
func TestSnapshotsStopNoService(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(t.TempDir(), asSlow)
	if err := os.Symlink(self, program); err != nil {
		t.Fatal(err)
	}
	const entries, electionTimeout = "400", time.Second // the default
	c := proctest.New(t, program, 3, "[snapshot]\nentries = "+entries+"\n")
	c.StartAll()
	c.Ready()

	ctx, stop := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	answers := make(chan time.Time, 1<<16)
	for _, n := range c.Nodes {
		work.Go(func() { ask(ctx, t, n, answers) })
	}
	work.Go(func() { look(ctx, t, c.Nodes) })
	work.Go(func() { watch(ctx, t, c.Nodes) })
	proctest.Within(t, waitMax, "each member has written a snapshot", func() bool {
		for _, n := range c.Nodes {
			if s, ok := n.Status(); !ok || s.SnapshotIndex == 0 {
				return false
			}
		}
		return true
	})
	stop()
	work.Wait()
	close(answers)
	longest, last := time.Duration(0), <-answers
	for at := range answers {
		longest, last = max(longest, at.Sub(last)), at
	}
	t.Logf("the longest time without an answer was %v", longest)
	if longest > electionTimeout*3/2 {
		t.Errorf("no client had an answer for %v, while snapshots took %v", longest, slowSnapshot)
	}
}

// ask has a node count, at most 200 times a second so that the log does not outgrow the snapshots, and tells when it
// answers.
func ask(ctx context.Context, t *testing.T, n *proctest.Node, answers chan<- time.Time) {
	conn, err := proctest.Dial(n.Client)
	if err != nil {
		t.Error(err)
		return
	}
	defer conn.Close()
	pace := time.NewTicker(5 * time.Millisecond)
	defer pace.Stop()
	for ctx.Err() == nil {
		if answer, err := conn.Do("incr", waitMax); err != nil || answer[0] != ':' {
			t.Errorf("node %d answers %q, %v", n.ID, answer, err)
			return
		}
		answers <- time.Now()
		<-pace.C
	}
}

// look reads the state of whatever node answers.
func look(ctx context.Context, t *testing.T, nodes []*proctest.Node) {
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.Client)
	}
	cl, err := client.Open(client.Options{Addresses: addresses, Timeout: waitMax})
	if err != nil {
		t.Error(err)
		return
	}
	defer cl.Close()
	group, longest := cl.Group(1), time.Duration(0)
	pace := time.NewTicker(5 * time.Millisecond)
	defer pace.Stop()
	for ctx.Err() == nil {
		<-pace.C
		begun := time.Now()
		if _, err := group.Read(ctx, client.Command("get"), client.Stale(0)); err != nil && ctx.Err() == nil {
			t.Errorf("a read of any node: %v", err)
			return
		}
		longest = max(longest, time.Since(begun))
	}
	if longest > slowSnapshot/2 {
		t.Errorf("a read of any node has taken %v, while snapshots took %v", longest, slowSnapshot)
	}
}

// watch fails the test when at some moment fewer than a majority are ready.
func watch(ctx context.Context, t *testing.T, nodes []*proctest.Node) {
	pace := time.NewTicker(time.Millisecond)
	defer pace.Stop()
	for ctx.Err() == nil {
		if down := unready(nodes); len(down) > len(nodes)/2 {
			t.Errorf("%d of %d members are not ready at the same time: %v", len(down), len(nodes), down)
			return
		}
		<-pace.C
	}
}

// unready returns why nodes are not ready at one moment, by their ids. The moment is the one between two rounds of
// questions: who says so in both was not ready then.
func unready(nodes []*proctest.Node) map[uint64]string {
	down := refusals(nodes)
	if len(down) > 1 {
		after := refusals(nodes)
		maps.DeleteFunc(down, func(id uint64, _ string) bool { return after[id] == "" })
	}
	return down
}

// refusals asks all nodes at once whether they are ready, and returns the answers of those that are not.
func refusals(nodes []*proctest.Node) map[uint64]string {
	answers := make([]string, len(nodes))
	var asked sync.WaitGroup
	for i, node := range nodes {
		asked.Go(func() {
			if code, body := node.Get("/readyz"); code != http.StatusOK {
				answers[i] = fmt.Sprintf("%d %s", code, body)
			}
		})
	}
	asked.Wait()
	down := make(map[uint64]string)
	for i, answer := range answers {
		if answer != "" {
			down[nodes[i].ID] = answer
		}
	}
	return down
}
