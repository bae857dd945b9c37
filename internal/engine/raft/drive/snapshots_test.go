package drive

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// memSnapshots is a snapshot store that keeps only the manifests.
type memSnapshots struct {
	noSnapshots
	list []snap.Manifest
	err  error // returned by Commit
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

func (w memSnapshot) SyncIncrementally() {}

func (w memSnapshot) Commit() (snap.Manifest, error) {
	if w.to.err == nil {
		same := func(m snap.Manifest) bool { return m.Index == w.manifest.Index }
		w.to.list = slices.Insert(slices.DeleteFunc(w.to.list, same), 0, w.manifest)
	}
	return w.manifest, w.to.err
}

// deliverSnapshotReports runs the part of a loop iteration that concerns snapshots, and discards the rest.
func (f *fake) deliverSnapshotReports(d *Driver) {
	d.Step(&Input{snapshotReports: f.inbox.Take().snapshotReports})
}

// panickingMachine is a state machine that cannot be frozen and panics when it writes its state.
type panickingMachine struct{ noopMachine }

func (panickingMachine) Snapshot(io.Writer) error { panic("as asked") }

// A panic in Snapshot fails the snapshot but not the group. Otherwise every member would eventually stop.
func TestPanicInASnapshot(t *testing.T) {
	f, d := newFake(t, 1)
	d.Snapshots.Store = &memSnapshots{}
	d.Applier = NewApplier(f.group, apply.New(panickingMachine{}))
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	var gotErr error
	d.RequestSnapshot(func(_ uint64, err error) { gotErr = err })
	(&testMember{fake: f, Driver: d}).work()
	if gotErr == nil || !strings.Contains(gotErr.Error(), "as asked") || d.Failure() != nil {
		t.Errorf("snapshot error = %v, Failure() = %v; want the panic and nil", gotErr, d.Failure())
	}
}

// countingMachine is a panickingMachine that counts the calls of Snapshot.
type countingMachine struct {
	panickingMachine
	attempts *int
}

func (c countingMachine) Snapshot(w io.Writer) error {
	*c.attempts++
	return c.panickingMachine.Snapshot(w)
}

// A peer needs a snapshot, but every attempt panics. Raft repeats the request with each heartbeat, so attempts must back off.
func TestFailedSnapshotsBackOff(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	c, attempts := &testMember{f, d, &memSnapshots{}}, 0
	d.Snapshots.Store = c.store
	d.Applier = NewApplier(f.group, apply.New(countingMachine{attempts: &attempts}))
	if err := d.startCore(); err != nil {
		t.Fatal(err)
	}
	c.work()
	c.lead()
	status := c.core.Status()
	c.receiveMessage(3, &pb.Message{Type: pb.MsgAppResp.Enum(), Term: new(status.Term), Index: new(status.LastIndex - 1),
		Reject: new(true), RejectHint: new(uint64(0))})
	for range 10 * c.Node.ElectionTicks {
		for _, id := range []uint64{2, 3} {
			c.receiveMessage(id, &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), Term: new(status.Term)})
		}
		c.tick(1)
	}
	if attempts < 5 || attempts > 20 || !c.IsLeader() {
		t.Errorf("%d attempts in 10 election timeouts, IsLeader() = %t; want 5 to 20, true", attempts, c.IsLeader())
	}
}

// RequestSnapshot yields either an error or a snapshot of everything applied before the request, even if another snapshot is in progress.
func TestRequestSnapshot(t *testing.T) {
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
		f.deliverSnapshotReports(d)
	}
	next := func() {
		index := d.Applier.Applied() + 1
		d.Applier.Do(Task{apply: &replica.Apply{Entries: []*pb.Entry{{Index: &index, Term: new(uint64(1))}}}})
	}
	type result struct {
		index uint64
		err   error
	}
	var results []result
	request := func() { d.RequestSnapshot(func(i uint64, err error) { results = append(results, result{i, err}) }) }
	expect := func(when string, want ...result) {
		t.Helper()
		same := func(a, b result) bool { return a.index == b.index && errors.Is(a.err, b.err) }
		if !slices.EqualFunc(results, want, same) {
			t.Errorf("%s: results = %v, want %v", when, results, want)
		}
		results = nil
	}

	request()
	work() // writes the snapshot at index 1, whose completion is the next task
	next()
	request()
	f.tasks = append(f.tasks[1:], f.tasks[0]) // the second request arrives before that completion
	work()
	expect("first snapshot completed", result{1, nil})
	work()
	expect("second snapshot completed", result{2, nil})
	request()
	work()
	expect("nothing was applied since", result{2, nil})

	d.Snapshots.MarkCorrupt(2)
	request()
	work()
	expect("the newest snapshot is corrupt and is being replaced")
	work()
	expect("replacement completed", result{2, nil})

	next()
	store.err = errors.New("no space")
	request()
	work()
	work()
	expect("write error", result{0, store.err})
	store.err = nil

	request()
	d.Fail(errors.New("broken"))
	request()
	work()
	expect("the group fails meanwhile", result{0, ErrGroupFailed}, result{0, ErrGroupFailed})
}

// Raft requests a snapshot with every heartbeat. These requests must not accumulate while the state machine is blocked.
func TestPeerSnapshotRequestsAreCoalesced(t *testing.T) {
	f, d := newFake(t, 1)
	store := &memSnapshots{}
	d.Snapshots.Store = store
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		for range 100 {
			if _, err := d.Snapshots.ForPeers(); err == nil {
				t.Fatal("ForPeers succeeded without a snapshot")
			}
		}
		if len(f.tasks) != 1 {
			t.Fatalf("%d tasks are queued, want 1", len(f.tasks))
		}
		store.err = errors.New("no space")
		d.Applier.Do(f.tasks[0])
		f.deliverSnapshotReports(d)
		d.Applier.Do(f.tasks[1]) // the completion
		f.tasks = nil
	}
	store.err = nil
	d.Snapshots.CompactUnreadableLog()
	d.Applier.Do(f.tasks[0])
	f.deliverSnapshotReports(d)
	d.Applier.Do(f.tasks[1])
	if m := d.Snapshots.Newest(); m == nil {
		t.Error("no snapshot was taken")
	}
}

// The log is retained back to the older of the two snapshots, so that a node can start from it if the newer one is corrupt.
func TestLogIsRetainedFromOlderSnapshot(t *testing.T) {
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
	for _, test := range []struct{ snapshot, wantMark uint64 }{{10, 1}, {20, 10}, {30, 20}} {
		store.list = slices.Insert(store.list, 0, snap.Manifest{Meta: snap.Meta{Group: 1, Index: test.snapshot, Term: 1}})
		if err := d.Applier.publishSnapshot(test.snapshot); err != nil {
			t.Fatal(err)
		}
		if got := d.RaftLog().Mark().Index; got != test.wantMark {
			t.Errorf("snapshot at %d: Mark().Index = %d, want %d", test.snapshot, got, test.wantMark)
		}
	}
}
