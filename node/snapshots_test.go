package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/wal"
)

// snapshotFiles returns the snapshots of a group on the disk of a node, the newest last.
func (c *testCluster) snapshotFiles(id uint64, group string) []string {
	c.t.Helper()
	files, err := filepath.Glob(filepath.Join(c.nodeOptions(id).Dir, "snap", group+"-*.snap"))
	if err != nil {
		c.t.Fatal(err)
	}
	slices.Sort(files)
	return files
}

const firstGroup = "0000000000000001" // as files name it

// growBeyond has a leader's log begin so late that a follower which is down now needs a snapshot.
func (c *testCluster) growBeyond(leader, first uint64) {
	c.t.Helper()
	for c.groups[leader].Status().FirstIndex <= first {
		c.grow(leader)
	}
}

func flipMiddle(t *testing.T, file string) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// sluggish is a state machine that restores nothing before it is told to.
type sluggish struct {
	sum
	goOn <-chan struct{}
}

func (s *sluggish) Restore(r io.Reader) error {
	<-s.goOn
	return s.sum.Restore(r)
}

// stopRestoring stops a node whose state machine goes on with goOn only; its leader hears of the loss first.
func (c *testCluster) stopRestoring(id uint64, leader *node.Subscription, goOn chan<- struct{}) {
	c.t.Helper()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		c.stop(id)
	}()
	await(c.t, leader, node.PeerLost)
	close(goOn)
	<-closed
}

// watch returns what happens from now on, on each running node: any of them may come to lead.
func (c *testCluster) watch() map[uint64]*node.Subscription {
	events := map[uint64]*node.Subscription{}
	for id, n := range c.nodes {
		events[id] = n.Subscribe(1000)
		c.t.Cleanup(events[id].Close)
	}
	return events
}

// keepsLittle writes much, and waits until little of it is left in the log of the leader.
func (c *testCluster) keepsLittle(leader uint64) {
	c.t.Helper()
	for range 300 {
		c.grow(leader)
	}
	c.within("the log is truncated", func() bool {
		s := c.groups[leader].Status()
		return s.LastIndex-s.FirstIndex < 100
	})
}

// lacksEntries returns a cluster of three in which a member is stopped that needs a snapshot when it starts again: the
// leader has truncated its log beyond what that member has.
func lacksEntries(t *testing.T) (c *testCluster, behind, leader uint64) {
	t.Helper()
	c = newTestCluster(t, 3, func(o *node.Options) { o.SnapshotEntries = 20 })
	c.ready()
	behind = c.follower()
	c.stop(behind)
	leader = c.leader()
	c.growBeyond(leader, 60)
	return c, behind, leader
}

// A member that dies while it takes a snapshot, or after that and before it has got past it, keeps the log
// of its leader no longer.
func TestDeadMemberKeepsNoLog(t *testing.T) {
	t.Parallel()
	for _, arrives := range []bool{false, true} {
		t.Run(fmt.Sprintf("the snapshot arrives: %v", arrives), virtually(func(t *testing.T) {
			c, dead, _ := lacksEntries(t)
			events := c.watch()
			n, goOn := c.open(dead), make(chan struct{})
			theirs := n.Subscribe(1000)
			sent, received := node.SnapshotSent, node.SnapshotReceived
			if !arrives { // the file cannot be written
				sent, received = node.SnapshotFailed, node.SnapshotFailed
				if err := os.RemoveAll(filepath.Join(c.nodeOptions(dead).Dir, "snap")); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := n.StartGroup(1, &sluggish{goOn: goOn}); err != nil {
				t.Fatal(err)
			}
			e, _ := await(t, theirs, received)
			await(t, events[e.Peer], sent)
			c.stopRestoring(dead, events[e.Peer], goOn)
			c.keepsLittle(e.Peer)
		}))
	}
}

// A bit has flipped in the newest snapshot of the leader. A peer that needs one gets another.
func TestRottenSnapshotKeepsNobodyBehind(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, behind, leader := lacksEntries(t)
		c.within("the newest snapshot is on the disk", func() bool {
			return c.groups[leader].Status().SnapshotIndex+20 > c.groups[leader].Status().LastIndex
		})
		files := c.snapshotFiles(leader, firstGroup)
		flipMiddle(t, files[len(files)-1])
		c.start(behind)
		c.ready()
		c.agree()
	})
}

// Two leaders may send a member snapshots of the same index whose files differ. The second one takes the place of the first. When
// that member leads, a peer gets what it is told that it gets, although nothing is written meanwhile.
func TestReplacedSnapshotKeepsNobodyBehind(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, behind, _ := lacksEntries(t)
		c.agree()
		for id, g := range c.groups {
			if _, err := g.Snapshot(background(t)); err != nil {
				t.Fatal(err)
			}
			if err := node.ReplaceSnapshot(g); err != nil {
				t.Fatalf("node %d: %v", id, err)
			}
		}
		c.start(behind)
		c.ready()
		c.agree()
	})
}

// A node has lost all snapshots that its log goes on after: a peer sends it one before it begins. That ends
// within its log, or beyond it.
func TestLostSnapshotsComeFromAPeer(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) { o.SnapshotEntries = 20 })
		c.ready()
		for round := range 4 {
			id := uint64(round%3 + 1)
			c.growBeyond(id, uint64(100*(round+1)))
			want := c.agree()
			c.stop(id)
			for _, file := range c.snapshotFiles(id, firstGroup) {
				if round%2 == 0 {
					flipMiddle(t, file)
				} else if err := os.Remove(file); err != nil {
					t.Fatal(err)
				}
			}
			if leader := c.leader(); round >= 2 {
				c.growBeyond(leader, c.groups[leader].Status().LastIndex+20)
			}
			c.start(id)
			c.ready()
			if got := c.agree(); got != want {
				t.Errorf("round %d: the total is %d, want %d", round, got, want)
			}
			c.add(id, 1)
		}
	})
}

func TestNodeStartsWithOnlyTruncatedSnapshots(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) { o.SnapshotEntries = 20 })
		c.ready()
		c.growBeyond(1, 100)
		c.agree()
		c.stop(1)
		for _, file := range c.snapshotFiles(1, firstGroup) {
			if err := os.Truncate(file, 5000); err != nil {
				t.Fatal(err)
			}
		}
		c.start(1)
		c.ready()
		c.agree()
	})
}

// A snapshot whose end is damaged is not listed. It goes with the others of its age.
func TestDamagedSnapshotsAreRemoved(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) { o.SnapshotEntries = 20 })
		c.ready()
		c.growBeyond(1, 60)
		c.stop(1)
		files := c.snapshotFiles(1, firstGroup)
		damaged := files[len(files)-1]
		if err := os.Truncate(damaged, 5000); err != nil {
			t.Fatal(err)
		}
		c.start(1)
		c.ready()
		c.growBeyond(1, c.groups[1].Status().LastIndex+140) // the first growth may have gone far beyond its target
		c.within("the damaged snapshot is removed", func() bool {
			return !slices.Contains(c.snapshotFiles(1, firstGroup), damaged)
		})
	})
}

// halted is a state machine that stops in the middle of a snapshot until it is told to go on.
type halted struct {
	sum
	half, goOn chan struct{}
}

func (h *halted) Snapshot(w io.Writer) error {
	if _, err := w.Write(make([]byte, 8<<20)); err != nil {
		return err
	}
	h.half <- struct{}{}
	<-h.goOn
	return h.sum.Snapshot(w)
}

// A node is started twice by mistake. The second start is refused, and does the first one no harm.
func TestSecondStartHarmsNoSnapshot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 0, func(o *node.Options) {
			o.SnapshotEntries = 5
			o.Members = []node.Member{{ID: 1, Address: network.Address()}}
		})
		m := &halted{half: make(chan struct{}), goOn: make(chan struct{})}
		n := c.open(1)
		g, err := n.StartGroup(1, m)
		if err != nil {
			t.Fatal(err)
		}
		events := n.Subscribe(1000)
		defer events.Close()
		c.within("the group serves", func() bool { return g.Ready() == nil })
		var proposals sync.WaitGroup
		defer proposals.Wait()
		proposals.Go(func() {
			for range 5 { // one entry each; the last ones wait for the snapshot
				if _, err := g.Propose(background(t), number(1)); err != nil {
					t.Error(err)
				}
			}
		})
		<-m.half
		second := c.nodeOptions(1)
		second.PeerListener = listen(t)
		if _, err := open(second); !errors.Is(err, wal.ErrLocked) {
			t.Errorf("the second start ended with %v, want ErrLocked", err)
		}
		close(m.goOn)
		if _, before := await(t, events, node.SnapshotCreated); slices.ContainsFunc(before, func(e node.Event) bool {
			return e.Kind == node.SnapshotFailed
		}) {
			t.Errorf("the snapshot that was being written is lost: %v", before)
		}
	})
}

// A snapshot is still coming in when its group is removed. Nothing of it stays.
func TestSnapshotOfARemovedGroupDoesNotStay(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) {
			withMachines(o)
			o.SnapshotEntries = 5
		})
		c.ready()
		if err := c.nodes[1].CreateGroup(background(t), 10); err != nil {
			t.Fatal(err)
		}
		c.everywhere(10, true)
		for c.nodes[1].Group(10).Status().SnapshotIndex == 0 {
			c.addTo(1, 10, 1)
		}
		finish := node.BeginReceiving(c.nodes[1].Group(10))
		if err := c.nodes[1].RemoveGroup(background(t), 10); err != nil {
			t.Fatal(err)
		}
		c.everywhere(10, false)
		if err := finish(); !errors.Is(err, node.ErrGroupRemoved) {
			t.Errorf("received with %v, want ErrGroupRemoved", err)
		}
		if left := c.snapshotFiles(1, "000000000000000a"); len(left) > 0 {
			t.Errorf("left on the disk: %v", left)
		}
	})
}

// halting is a log that takes a message only when it is told to.
type halting struct {
	slog.Handler
	message string
	reached chan struct{}
	goOn    chan struct{}
}

func (s *halting) With(h slog.Handler) slog.Handler {
	return &halting{h, s.message, s.reached, s.goOn}
}
func (s *halting) WithAttrs(a []slog.Attr) slog.Handler { return s.With(s.Handler.WithAttrs(a)) }
func (s *halting) WithGroup(name string) slog.Handler   { return s.With(s.Handler.WithGroup(name)) }
func (s *halting) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == s.message {
		s.reached <- struct{}{}
		<-s.goOn
	}
	return s.Handler.Handle(ctx, r)
}

// A member dies right when it has got a snapshot: its leader hears of the loss before it has noted that the
// snapshot was sent. It keeps no log for that member either.
func TestMemberThatDiesWithItsSnapshotKeepsNoLog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) { o.SnapshotEntries = 20 })
		c.ready()
		s := &halting{message: "snapshot sent", reached: make(chan struct{}, 9), goOn: make(chan struct{})}
		for id := range uint64(3) {
			c.stop(id + 1)
			o := c.nodeOptions(id + 1)
			o.Logger = slog.New(s.With(o.Logger.Handler()))
			c.nodes[id+1] = openNodeWith(t, node.OpenWithDirectLog, onNetwork(o))
			c.serve(id + 1)
		}
		c.ready()
		dead := c.follower()
		c.stop(dead)
		leader := c.leader()
		c.growBeyond(leader, 60)
		events := c.watch()
		n, restore := c.open(dead), make(chan struct{})
		theirs := n.Subscribe(1000)
		if _, err := n.StartGroup(1, &sluggish{goOn: restore}); err != nil {
			t.Fatal(err)
		}
		e, _ := await(t, theirs, node.SnapshotReceived)
		<-s.reached
		c.stopRestoring(dead, events[e.Peer], restore)
		c.add(e.Peer, 1) // the event loop has heard of the loss
		close(s.goOn)
		await(t, events[e.Peer], node.SnapshotSent)
		c.keepsLittle(e.Peer)
	})
}

// patient is a state machine that writes a snapshot only when it is told to.
type patient struct {
	sum
	begun chan struct{}
	goOn  <-chan struct{}
}

func (p *patient) Snapshot(w io.Writer) error {
	select {
	case p.begun <- struct{}{}:
	default:
	}
	<-p.goOn
	return p.sum.Snapshot(w)
}

// An operator may ask for a snapshot while the state machine writes one, and waits for it.
func TestSnapshotDuringAnother(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		c.stop(1)
		c.open(1)
		goOn := make(chan struct{})
		machine := &patient{begun: make(chan struct{}, 1), goOn: goOn}
		g, err := c.nodes[1].StartGroup(1, machine)
		if err != nil {
			t.Fatal(err)
		}
		c.within("the node serves", func() bool { return g.Ready() == nil })
		ended := make(chan error, 2)
		ask := func() {
			_, err := g.Snapshot(background(t))
			ended <- err
		}
		go ask()
		<-machine.begun
		go ask()
		select {
		case err := <-ended:
			t.Errorf("a call ends before the snapshot: %v", err)
			ended <- err
		case <-time.After(100 * time.Millisecond):
		}
		close(goOn)
		for range 2 {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
	})
}
