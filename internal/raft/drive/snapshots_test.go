package drive

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// memSnapshots is a store that keeps the manifests alone.
type memSnapshots struct {
	noSnapshots
	list []snap.Manifest
	err  error // with which writing fails
}

func (s *memSnapshots) List() []snap.Manifest { return s.list }

func (s *memSnapshots) Create(m snap.Meta) (SnapshotWriter, error) {
	return memSnapshot{s, snap.Manifest{Meta: m}}, nil
}

type memSnapshot struct {
	to       *memSnapshots
	manifest snap.Manifest
}

func (w memSnapshot) Write(p []byte) (int, error) { return len(p), nil }
func (w memSnapshot) Abort() error                { return nil }

func (w memSnapshot) IsDryRun() bool { return false }

func (w memSnapshot) Commit() (snap.Manifest, error) {
	if w.to.err == nil {
		same := func(m snap.Manifest) bool { return m.Index == w.manifest.Index }
		w.to.list = slices.Insert(slices.DeleteFunc(w.to.list, same), 0, w.manifest)
	}
	return w.manifest, w.to.err
}

// shy is a state machine that cannot be frozen and panics when it writes its state.
type shy struct{ silent }

func (shy) Snapshot(io.Writer) error { panic("as asked") }

// A panic of a state machine that writes its state ends that snapshot, and not the group: every member would stop one day.
func TestPanicInASnapshot(t *testing.T) {
	f, d := newFake(t, 1)
	d.Snapshots.Store = &memSnapshots{}
	d.Applier = NewApplier(f.group, apply.New(shy{}))
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	var told error
	d.RequestSnapshot(func(_ uint64, err error) { told = err })
	for _, task := range f.tasks {
		d.Applier.Do(task)
	}
	if told == nil || !strings.Contains(told.Error(), "as asked") || d.Failure() != nil {
		t.Errorf("the caller is told %v, and the group has failed with %v", told, d.Failure())
	}
}

// countedShy counts how often it was to write its state.
type countedShy struct {
	shy
	times *int
}

func (c countedShy) Snapshot(w io.Writer) error {
	*c.times++
	return c.shy.Snapshot(w)
}

// A peer needs a snapshot, and the state machine panics whenever it is to write one. Raft asks again with each heartbeat.
func TestSnapshotsThatFailArePaced(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	c, times := &testMember{f, d, &memSnapshots{}}, 0
	d.Snapshots.Store = c.store
	d.Applier = NewApplier(f.group, apply.New(countedShy{times: &times}))
	if err := d.startCore(); err != nil {
		t.Fatal(err)
	}
	c.work()
	c.lead()
	status := c.core.Status()
	c.hear(3, &pb.Message{Type: pb.MsgAppResp.Enum(), Term: new(status.Term), Index: new(status.LastIndex - 1),
		Reject: new(true), RejectHint: new(uint64(0))})
	for range 10 * c.Node.ElectionTicks {
		for _, id := range []uint64{2, 3} {
			c.hear(id, &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), Term: new(status.Term)})
		}
		c.tick(1)
	}
	if times < 5 || times > 20 || !c.IsLeader() {
		t.Errorf("the state was to be written %d times in 10 election timeouts; the node leads: %t", times, c.IsLeader())
	}
}

// Whoever asks for a snapshot gets one of all that was applied by then, also when another one is being written, or learns why
// there is none.
func TestWantedSnapshot(t *testing.T) {
	f, d := newFake(t, 1)
	store := &memSnapshots{}
	d.Snapshots.Store = store
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	work := func() {
		tasks := f.tasks
		f.tasks = nil
		for _, task := range tasks {
			d.Applier.Do(task)
		}
	}
	next := func() {
		index := d.Applier.Applied() + 1
		d.Applier.Do(Task{apply: &replica.Apply{Entries: []*pb.Entry{{Index: &index, Term: new(uint64(1))}}}})
	}
	type end struct {
		index uint64
		err   error
	}
	var ends []end
	ask := func() { d.RequestSnapshot(func(index uint64, err error) { ends = append(ends, end{index, err}) }) }
	expect := func(when string, want ...end) {
		t.Helper()
		same := func(a, b end) bool { return a.index == b.index && errors.Is(a.err, b.err) }
		if !slices.EqualFunc(ends, want, same) {
			t.Errorf("%s: the callers are told %v, want %v", when, ends, want)
		}
		ends = nil
	}

	ask()
	work() // writes that of index 1, whose end is the next task
	next()
	ask()
	f.tasks = append(f.tasks[1:], f.tasks[0]) // the second caller asks before that end
	work()
	expect("the first one is there", end{1, nil})
	work()
	expect("the second one is there", end{2, nil})
	ask()
	work()
	expect("nothing was applied since", end{2, nil})

	d.Snapshots.MarkCorrupt(2)
	ask()
	work()
	expect("the newest one is damaged, and another one is written")
	work()
	expect("that is there", end{2, nil})

	next()
	store.err = errors.New("no room")
	ask()
	work()
	work()
	expect("it cannot be written", end{0, store.err})
	store.err = nil

	ask()
	d.Fail(errors.New("broken"))
	ask()
	work()
	expect("the group fails meanwhile", end{0, ErrGroupFailed}, end{0, ErrGroupFailed})
}

// Raft asks for a snapshot with every heartbeat. While the state machine does not return that does not fill the memory.
func TestSnapshotForPeersIsAskedForOnce(t *testing.T) {
	f, d := newFake(t, 1)
	store := &memSnapshots{}
	d.Snapshots.Store = store
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		for range 100 {
			if _, err := d.Snapshots.ForPeers(); err == nil {
				t.Fatal("there is one")
			}
		}
		if len(f.tasks) != 1 {
			t.Fatalf("%d tasks wait, want 1", len(f.tasks))
		}
		store.err = errors.New("no room")
		d.Applier.Do(f.tasks[0])
		d.Applier.Do(f.tasks[1]) // its end
		f.tasks = nil
	}
	store.err = nil
	d.Snapshots.CompactUnreadableLog()
	d.Applier.Do(f.tasks[0])
	d.Applier.Do(f.tasks[1])
	if m := d.Snapshots.Newest(); m == nil {
		t.Error("no snapshot is cut")
	}
}

// The log goes on after the older one of the two snapshots that are kept, so that a node whose newest one is damaged begins
// with the other one.
func TestLogReachesTheOlderSnapshot(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	update := wal.Update{Group: 1, State: &wal.State{Term: 1, Commit: 40}, Mark: &wal.Mark{Index: 1, Term: 1,
		ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}
	for i := uint64(2); i <= 40; i++ {
		update.Entries = append(update.Entries, &pb.Entry{Index: new(i), Term: new(uint64(1)), Type: pb.EntryNormal.Enum()})
	}
	if err := d.Node.WAL().Append([]wal.Update{update}, true); err != nil {
		t.Fatal(err)
	}
	store := &memSnapshots{}
	d.Snapshots.Store = store
	d.Started.Store(true)
	d.raftAppliedIndex.Store(40)
	for _, test := range []struct{ snapshot, begins uint64 }{{10, 1}, {20, 10}, {30, 20}} {
		store.list = slices.Insert(store.list, 0, snap.Manifest{Meta: snap.Meta{Group: 1, Index: test.snapshot, Term: 1}})
		if err := d.Applier.publishSnapshot(test.snapshot); err != nil {
			t.Fatal(err)
		}
		if got := d.RaftLog().Mark().Index; got != test.begins {
			t.Errorf("with a snapshot at %d the log begins after %d, want %d", test.snapshot, got, test.begins)
		}
	}
}
