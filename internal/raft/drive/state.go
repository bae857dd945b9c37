package drive

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/stop"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/wal"
)

// A machine may keep its state on disk (statemachine.Durable). Then the state is what other groups need snapshots for:
//
//   - What it was committed with says how far it is, and a restart applies the log from there. The log is truncated up to
//     the last commit, but for a tail that spares followers a snapshot.
//   - A snapshot is written for a peer that needs one, and removed when none does any more.
//   - A state that is damaged, missing, or older than the log is replaced by a snapshot: one of this disk, or a peer's.
//
// The order on the disk is what makes this safe. An entry is in the log before it is applied, so a state that is ahead of its
// log shows that the log has lost its end. A snapshot that takes the place of the log is on the disk before the log begins
// after it, and stays there until the state that was restored from it is committed.

// StateStore is the state that the machine of a group keeps on disk.
type StateStore interface {
	// Open opens it, and reports whether anything was committed. The error wraps statemachine.ErrCorrupt if another state has
	// to take its place.
	Open() (found bool, err error)
	// Replace sets aside what is there and opens an empty one.
	Replace() error
	// Commit makes the state durable as of the last entry applied.
	Commit() error
}

// openState opens the state on disk and records its committed position. lostEnd reports that the state is ahead of the log, so the log
// has lost its end.
func (g *Group) openState() (lostEnd bool, err error) {
	if g.State == nil {
		return false, nil
	}
	g.openedState.Store(nil)
	found, err := g.openGuarded()
	if errors.Is(err, statemachine.ErrCorrupt) {
		g.Log.Error("the state on disk is damaged, another one takes its place", "error", err)
		g.Observer.Emit(Notification{Kind: CorruptionFound, Detail: err.Error()})
		g.Applier.commits.failure, err = err, g.State.Replace()
	}
	if err != nil {
		return false, fmt.Errorf("node: open the state of group %d: %w", g.ID, err)
	}
	if !found {
		return false, nil
	}
	at := g.Applier.stage.Position()
	g.openedState.Store(&snap.Manifest{Meta: snap.Meta{Group: g.ID, Index: at.Index, Term: at.Term, ConfState: at.Members, Time: at.Clock}})
	return g.replacesLog(g.openedState.Load()) && !g.inherits(g.openedState.Load()), nil
}

// HasState reports whether a group that has not begun has found a state on disk with something in it.
func (g *Group) HasState() bool {
	m := g.openedState.Load()
	return m != nil && m.Index > 0
}

// openGuarded opens the state, and returns a panic as an error: nothing else recovers on the goroutine that begins a group.
func (g *Group) openGuarded() (found bool, err error) {
	defer func() {
		if v := recover(); v != nil {
			g.logPanic("state machine", v)
			err = stop.OfPanic(v, "", 0)
		}
	}()
	return g.State.Open()
}

// startFromState starts from the state on disk if the log allows that. The state holds only committed entries. So a log that ends
// before it, or has another entry there, is reset to begin after it.
func (g *Group) startFromState(mark wal.Mark) (taken bool, err error) {
	m, a := g.openedState.Load(), g.Applier
	if m == nil || m.Index < mark.Index || !g.continuesFrom(m, mark) && !g.replacesLog(m) {
		return false, nil
	}
	if err := g.resetLogAfter(m); err != nil {
		return false, err
	}
	g.time.Observe(m.Time, g.Node.Clock.Now())
	a.publish()
	a.observeCatalog()
	a.resetCommits(m.Index)
	g.ApplyStage.RunInBackground(func() { // what it was restored from
		if err := g.Snapshots.Store.RemoveBefore(m.Index + 1); err != nil {
			g.Log.Warn("old snapshots not removed", "before", m.Index+1, "error", err)
		}
	})
	return true, nil
}

// discardState replaces the state on disk with an empty one, if it does not fit the log or a snapshot was only partly restored into
// it.
func (g *Group) discardState() error {
	if g.State == nil || g.openedState.Load() == nil && !g.Applier.partlyRestored {
		return nil
	}
	if m := g.openedState.Load(); m != nil {
		g.Applier.commits.failure = fmt.Errorf("the state on disk ends at index %d, term %d, which does not fit", m.Index, m.Term)
		g.Log.Error("state on disk of no use", "index", m.Index, "term", m.Term, "log_begins", g.Wal().Mark().Index+1)
	}
	g.openedState.Store(nil)
	g.Applier.partlyRestored = false
	return g.State.Replace()
}
