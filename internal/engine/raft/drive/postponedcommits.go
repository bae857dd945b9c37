package drive

import (
	"errors"
	"slices"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// While a RetryingStore lacks space, its changes stay in memory, the log after its last commit is retained, and the commit is retried
// once per commitTime. These limits on ReplicatedState.Uncommitted bound that memory.
const (
	// rejectCommands is the limit at which a leader rejects state machine commands, so that it can continue to serve reads.
	rejectCommands = 2 * commitCommands
	// rejectExempt is that limit for commands that may free space. It is higher, because only they can make the commit fit.
	rejectExempt = 3 * commitCommands
	// pauseCommands is the limit at which a replica stops applying entries. A follower cannot reject them.
	pauseCommands = 4 * commitCommands
)

// ErrCommitPostponed is the error of a RetryingStore whose commit did not fit on the disk.
var ErrCommitPostponed = errors.New("commit postponed")

// RetryingStore is a StateStore that remains usable after ErrCommitPostponed. Any goroutine may call its additional method.
type RetryingStore interface {
	StateStore
	// LacksSpace reports whether the last commit, even a successful one, has left changes in memory.
	LacksSpace() bool
}

// StateLacksSpace reports whether the group's on-disk state is waiting for space.
func (g *Group) StateLacksSpace() bool {
	s, ok := g.DiskState.(RetryingStore)
	return ok && s.LacksSpace()
}

// CommitBlocker returns the error of the last commit if that is contract.ErrCannotSave, and otherwise nil.
// The changes then stay in memory and in the log, as they do without space. But only the memory limit
// bounds them, because any write may be the one that corrects the state.
func (a *Applier) CommitBlocker() error {
	if err := a.stateCommits.blocker.Load(); err != nil {
		return *err
	}
	return nil
}

// recordBlocker updates CommitBlocker with the result of a commit.
func (a *Applier) recordBlocker(err error) {
	if !errors.Is(err, contract.ErrCannotSave) {
		a.stateCommits.blocker.Store(nil)
	} else if previous := a.stateCommits.blocker.Swap(&err); previous == nil {
		a.group.Logger.Error("keeping changes of the on-disk state in memory and in the log", "error", err)
	}
}

// isCommitWaiting reports whether the last commit is to be retried once per commitTime.
func (a *Applier) isCommitWaiting() bool {
	return a.group.StateLacksSpace() || a.CommitBlocker() != nil
}

// RejectsCommands reports whether too many changes are waiting for space to accept commands that are not exempt.
func (a *Applier) RejectsCommands() bool { return a.stateCommits.backlog.Load() >= rejectCommands }

// rejectsCommand reports whether a leader rejects c because of the backlog. It accepts system commands as long as it can apply them,
// because they may end the shortage: removing a group frees space, and finalizing an upgrade allows commits in steps.
func (a *Applier) rejectsCommand(c *Call) bool {
	if c.System {
		return a.stateCommits.backlog.Load() >= pauseCommands
	}
	if !a.RejectsCommands() {
		return false
	}
	return a.stateCommits.backlog.Load() >= rejectExempt || !a.group.Node.Disk.isExempt(c)
}

// IsPaused reports whether committed entries are waiting for the on-disk state to find space.
func (a *Applier) IsPaused() bool { return a.stateCommits.isPaused.Load() }

// backlog returns the size of the changes that are waiting for space, in the unit of ReplicatedState.Uncommitted. It is divided by the
// scale of the largest commits, which would otherwise stop reads and deletes as soon as the disk is full.
func (a *Applier) backlog() int64 {
	if !a.group.StateLacksSpace() {
		return 0
	}
	size := a.state.Uncommitted()
	if store, ok := a.group.DiskState.(BackgroundStore); ok {
		size /= store.CommitScaleMax()
	}
	return int64(size)
}

// errPaused interrupts applyEntries between two entries, when the state lacks space or the node closes. The task can be repeated,
// because applied entries are skipped.
var errPaused = errors.New("apply is paused")

// applyInOrder applies the entries of earlier, paused tasks, and then those of t. It retains the tasks that must wait. They are not
// acknowledged, so Raft's MaxCommittedSizePerReady bounds them.
func (a *Applier) applyInOrder(t *Task) error {
	a.queueEntries(t)
	for len(a.unapplied) > 0 {
		err := a.apply(a.unapplied[0])
		isPaused := errors.Is(err, errPaused)
		a.stateCommits.isPaused.Store(isPaused)
		if isPaused {
			return nil
		}
		if err != nil {
			return err
		}
		a.unapplied = slices.Delete(a.unapplied, 0, 1)
	}
	return nil
}

// queueEntries moves the committed entries of t to a.unapplied.
func (a *Applier) queueEntries(t *Task) {
	if t.apply != nil {
		a.unapplied = append(a.unapplied, unappliedEntries{t.apply, t.enqueuedAt, t.commandsEnd, len(t.apply.Members) > 0})
		t.apply = nil
	}
}

// unappliedEntries is the part of a Task that holds committed entries.
type unappliedEntries struct {
	*replica.Apply
	enqueuedAt    clocks.Moment
	commandsEnd   int64
	hasConfChange bool
}
