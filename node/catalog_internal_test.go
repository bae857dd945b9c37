package node

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/wal"
)

// patience bounds every wait of the tests in this package that measures nothing, as waitMax does in those outside of it.
const patience = time.Minute

// blank is a state machine that holds nothing.
type blank struct{}

func (blank) Apply(statemachine.Meta, []byte) ([]byte, error) { return nil, nil }
func (blank) Query([]byte) ([]byte, error)                    { return nil, nil }
func (blank) Snapshot(io.Writer) error                        { return nil }
func (blank) Restore(r io.Reader) error                       { _, err := io.ReadAll(r); return err }

// openAlone opens a node that is a cluster by itself and runs no group yet.
func openAlone(t *testing.T) *Node {
	t.Helper()
	var network memnet.Network
	l, err := network.Listen(network.Address())
	if err != nil {
		t.Fatal(err)
	}
	n, err := Open(Options{ClusterID: "test", ID: 1, Dir: t.TempDir(), Tick: 5 * time.Millisecond,
		Members: []Member{{ID: 1, Address: l.Addr().String()}}, PeerListener: l, PeerDial: network.Dial,
		SegmentBytes: 1 << 20,
		Machines:     func(uint64) (statemachine.Machine, error) { return blank{}, nil }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// catalogs returns the catalog with group 5 in it, and the one after its removal, of a node whose
// first group has caught up.
func catalogs(t *testing.T, n *Node) (with, without *apply.Catalog) {
	t.Helper()
	if _, err := n.StartGroup(apply.FirstGroup, blank{}); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(patience); ; time.Sleep(time.Millisecond) {
		err := n.Group(apply.FirstGroup).Ready()
		if err == nil {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	if err := n.CreateGroup(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	with = n.reconciler.wanted.Load()
	if err := n.RemoveGroup(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	return with, n.reconciler.wanted.Load()
}

// A catalog that was read before the first group had caught up may have a group that was removed
// since. It must not begin a second time, although the first group has caught up meanwhile.
func TestOldCatalogBeginsNothing(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		old, _ := catalogs(t, n)
		created, ok := old.Group(5)
		if !ok {
			t.Fatal("the catalog does not have the group")
		}
		if n.reconciler.mayStart(created) {
			t.Error("a removed group may start, because an older catalog has it")
		}
	})
}

// What a removed group has left on the disk is forgotten also when the node learns of its removal
// only from the log, after the catalog that it started with.
func TestRemovalLearnedLateIsCarriedOut(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		old, removed := catalogs(t, openAlone(t))
		n := openAlone(t)
		k := newGroupReconciler(n)
		k.sweep(old)
		err := n.logWriter.appendNow(wal.Update{Group: 5, State: &wal.State{Term: 2},
			Mark: &wal.Mark{Index: 1, Term: 1, ConfState: &pb.ConfState{Voters: []uint64{1}}}})
		if err != nil {
			t.Fatal(err)
		}
		k.sweep(removed)
		if slices.Contains(n.wal().Groups(), 5) {
			t.Error("the log of the removed group is still there")
		}
	})
}

// Removing a group deletes its data on disk even if the group could not be started, for example because its state machine could
// not be created.
func TestRemovalOfAGroupThatCannotStartIsCarriedOut(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		with, without := catalogs(t, n)
		k := newGroupReconciler(n)
		k.wanted.Store(with)
		k.sweep(with)
		if !k.swept {
			t.Fatal("the node has caught up, but the sweep is not complete")
		}
		if err := n.logWriter.appendNow(wal.Update{Group: 5, State: &wal.State{Term: 2}}); err != nil {
			t.Fatal(err)
		}
		k.note(5, errors.New("no machine"))
		k.wanted.Store(without)
		k.sweep(without)
		if slices.Contains(n.wal().Groups(), 5) {
			t.Error("the log of the removed group is still there")
		}
	})
}

// A group opens its state on disk before it writes to the log. The node may stop in between.
func TestStateWithoutALogIsForgotten(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		_, removed := catalogs(t, openAlone(t))
		n := openAlone(t)
		if err := os.MkdirAll(datadir.StatePath(n.options.Dir, 5), 0o700); err != nil {
			t.Fatal(err)
		}
		newGroupReconciler(n).sweep(removed)
		if _, err := os.Stat(datadir.StatePath(n.options.Dir, 5)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the state of the removed group is still there: %v", err)
		}
	})
}

// A group that is being started is not forgotten at the same time.
func TestSweepLeavesWhatIsBusy(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		_, removed := catalogs(t, openAlone(t))
		n := openAlone(t)
		k := newGroupReconciler(n)
		err := n.logWriter.appendNow(wal.Update{Group: 5, State: &wal.State{Term: 2}})
		if err != nil {
			t.Fatal(err)
		}
		release := make(chan struct{})
		var jobs sync.WaitGroup
		k.do(&jobs, 5, func() error { <-release; return nil })
		k.sweep(removed)
		if !slices.Contains(n.wal().Groups(), 5) {
			t.Error("a group was forgotten while it was being started")
		}
		close(release)
		jobs.Wait()
		k.sweep(removed)
		if slices.Contains(n.wal().Groups(), 5) {
			t.Error("the log of the removed group is still there")
		}
	})
}

// openWithGroup returns a node that runs the catalog and group 6 of it.
func openWithGroup(t *testing.T) (*Node, *Group) {
	t.Helper()
	n := openAlone(t)
	catalogs(t, n)
	if err := n.CreateGroup(t.Context(), 6); err != nil {
		t.Fatal(err)
	}
	return n, n.Group(6)
}

// The reconciler may find a group missing that has started before it gets to start it.
func TestGroupIsNotStartedTwice(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n, _ := openWithGroup(t)
		created, _ := n.reconciler.wanted.Load().Group(6)
		var jobs sync.WaitGroup
		n.reconciler.do(&jobs, 6, func() error { return n.reconciler.startCreated(created) })
		jobs.Wait()
		if _, err := n.reconciler.failure(6); err != nil {
			t.Errorf("a group that runs is noted as one that does not: %v", err)
		}
	})
}

// A group of the log may be removed while it waits for its turn to start. It leaves nothing on the disk then either.
func TestGroupThatIsRemovedBeforeItsTurnIsForgotten(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		with, _ := catalogs(t, n)
		created, _ := with.Group(5)
		if err := n.logWriter.appendNow(wal.Update{Group: 5, State: &wal.State{Term: 2}}); err != nil {
			t.Fatal(err)
		}
		var jobs sync.WaitGroup
		n.reconciler.do(&jobs, 5, func() error { return n.reconciler.startCreated(created) })
		jobs.Wait()
		if slices.Contains(n.wal().Groups(), 5) {
			t.Error("the log of the removed group is still there")
		}
	})
}

// A group may fail while it still asks the other members. Then it never begins.
func TestCreationEndsWhenTheGroupFailsBeforeItBegins(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		catalogs(t, n)
		g := n.newGroup(6, blank{}, []uint64{1})
		g.drive.CreatedAtRuntime = true
		if err := n.register(g); err != nil {
			t.Fatal(err)
		}
		g.starting.Done()
		n.starting.Done()
		g.drive.Fail(errors.New("broken"))
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if err := n.CreateGroup(ctx, 6); !errors.Is(err, ErrGroupFailed) || OutcomeOf(err) != Unknown {
			t.Errorf("the creation ends with %v, want %v", err, ErrGroupFailed)
		}
	})
}
