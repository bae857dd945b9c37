package processes_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/stock/stock"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/statemachine/bolt"
	"github.com/connectraft/connect/wal"
)

var kills = flag.Int("stock.kills", 6, "how often TestKills kills the process")

// buyers are clients that each update their own item in a session, and count the acknowledged writes.
type buyers struct {
	cancel  context.CancelFunc
	working sync.WaitGroup
	mu      sync.Mutex
	counted map[string]int64
}

func startBuyers(t *testing.T, count int, nodes []*proctest.Node) *buyers {
	t.Helper()
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.Client)
	}
	c, err := client.Open(client.Options{Addresses: addresses, Timeout: waittest.Max})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	ctx, cancel := context.WithCancel(t.Context())
	b := &buyers{cancel: cancel, counted: map[string]int64{}}
	for i := range count {
		session, err := c.OpenSession(ctx)
		if err != nil {
			t.Fatal(err)
		}
		b.working.Go(func() {
			for item := fmt.Sprintf("item-%d", i); ctx.Err() == nil; {
				// A session retries a command until it is acknowledged, and never applies it twice.
				n, err := stock.Move.Call(t.Context(), session, stock.Change{Item: item, Count: 1})
				if err != nil {
					t.Errorf("%s: %v", item, err)
					return
				}
				b.mu.Lock()
				b.counted[item] = n
				b.mu.Unlock()
			}
		})
	}
	return b
}

// acknowledged returns the number of acknowledged commands.
func (b *buyers) acknowledged() (sum int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range b.counted {
		sum += n
	}
	return sum
}

// stop stops the buyers and returns the count of each item.
func (b *buyers) stop() map[string]int64 {
	b.cancel()
	b.working.Wait()
	return b.counted
}

// check compares a node's counts with the acknowledged ones.
func check(t *testing.T, n *proctest.Node, counted map[string]int64) {
	t.Helper()
	c, err := client.Open(client.Options{Addresses: []string{n.Client}, Timeout: waittest.Max})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for item, want := range counted {
		if got, err := stock.Count.Call(t.Context(), c, item); err != nil || got != want {
			t.Errorf("node %d: count = %d for %s, %v, want %d", n.ID, got, item, err, want)
		}
	}
}

// TestKills repeatedly kills a node while clients write. After each kill, its on-disk state, including sessions, must equal a replay
// of its log. No command may be lost or applied twice.
func TestKills(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	c := proctest.New(t, stockBinary(t), 1, fmt.Sprintf("[raft]\ntick = \"%v\"\n"+
		"[snapshot]\nentries = 100000000\nbytes = \"100GiB\"\n", disktest.Tick(20*time.Millisecond)))
	n := c.Nodes[0]
	c.StartAll()
	c.Ready()
	b := startBuyers(t, 8, c.Nodes)
	r := rand.New(rand.NewPCG(1, 2))
	for round := range *kills {
		if round%4 > 0 { // otherwise the kill may interrupt the log replay
			before := b.acknowledged()
			c.Await("the clients make progress", func() bool { return b.acknowledged() > before })
		}
		// Kill at a random time, during or between commits.
		time.Sleep(time.Duration(r.Int64N(int64(1500 * time.Millisecond))))
		c.Kill(n)
		if err := compareWithLog(t, n); err != nil {
			t.Fatalf("after kill %d: %v", round+1, err)
		}
		c.Start(n)
	}
	c.Ready()
	counted := b.stop()
	check(t, n, maps.Clone(counted))
}

// compareWithLog replays a stopped node's log up to the index of its on-disk state, and compares the two states. It works on a copy,
// because opening a log may repair its tail.
func compareWithLog(t *testing.T, n *proctest.Node) error {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(n.Dir)); err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	committed, found, err := openState(filepath.Join(dir, "state", "1"))
	if err != nil {
		return err
	}
	defer committed.Close()
	if !found {
		return nil // killed before its first commit
	}
	replayed, _, err := openState(filepath.Join(dir, "replayed"))
	if err != nil {
		return err
	}
	defer replayed.Close()
	log, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(dir, "wal"), SegmentBytes: 64 << 10,
		Identity: wal.Identity{ClusterID: "test", NodeID: n.ID}})
	if err != nil {
		return err
	}
	defer log.Close()
	group, members := log.Group(1), committed.Position().Members
	replayed.Init(apply.Position{Index: 1, Term: 1, Members: members}, nil)
	for replayed.Index() < committed.Index() {
		entries, err := group.Entries(replayed.Index()+1, committed.Index()+1, 1<<20)
		if err != nil {
			return err
		}
		for _, e := range entries {
			var changed *pb.ConfState
			if e.GetType() != pb.EntryNormal {
				changed = members // the entry only registers an existing member
			}
			if err := replayed.ApplyEntry(e, changed, nil); err != nil {
				return err
			}
		}
	}
	var want, got bytes.Buffer
	if err := replayed.Snapshot(&want); err != nil {
		return err
	}
	if err := committed.Snapshot(&got); err != nil {
		return err
	}
	t.Logf("the state is at index %d, the log ends at %d", committed.Index(), group.LastIndex())
	if !bytes.Equal(want.Bytes(), got.Bytes()) {
		return fmt.Errorf("the state at index %d has %d bytes and differs from that of the log, which has %d", committed.Index(),
			got.Len(), want.Len())
	}
	return nil
}

func openState(dir string) (s *apply.State, found bool, err error) {
	m, err := bolt.Buckets(stock.Bucket)(stock.Move, stock.Count, stock.Total)
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return nil, false, err
	}
	s = apply.New(adapter.New(m))
	found, err = s.Open(dir)
	return s, found, err
}
