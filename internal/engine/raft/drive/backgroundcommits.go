package drive

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/engine/contract"
)

// BackgroundStore is a StateStore that can write a commit while later entries are applied. At most one commit is unfinished. Commands
// wait for it only when the next one has reached its size limit, which bounds the memory of both. Commit waits for it too.
type BackgroundStore interface {
	StateStore
	// StartCommit captures the state as of the last entry applied. write must be called, from any goroutine. It is nil if the caller
	// must use Commit instead.
	StartCommit() (write func(), err error)
	// FinishCommit waits for the commit. If that is not durable, its changes are uncommitted again.
	FinishCommit() (isDurable bool, err error)
	// CommitScale returns the factor for commitCommands and commitBytes that memory and disk space allow. It is at least 1.
	CommitScale() int
	// CommitScaleMax returns the upper bound of CommitScale, which a restart does not change.
	CommitScaleMax() int
}

// backgroundCommit is a commit that was started and not finished. The zero value means that there is none.
type backgroundCommit struct {
	index uint64
	// isNextDue is set if the driver has requested another commit. A group that quiesces would not repeat the request.
	isNextDue bool
}

// commitScale returns BackgroundStore.CommitScale, or 1 for other stores.
func (a *Applier) commitScale() int {
	if store, ok := a.group.DiskState.(BackgroundStore); ok {
		return store.CommitScale()
	}
	return 1
}

// startCommit commits in the background if that is possible, and otherwise synchronously.
func (a *Applier) startCommit() error {
	if a.awaitsReplayCheck(false) {
		return nil // tickDiskState repeats the request
	}
	if err := a.finishCommit(); err != nil {
		return err
	}
	g, c, index := a.group, &a.stateCommits, a.state.Index()
	store, ok := g.DiskState.(BackgroundStore)
	if !ok || index == c.index.Load() || g.Node.Disk.LogIsFull() || a.isCommitWaiting() {
		return a.commit()
	}
	write, err := store.StartCommit()
	if err != nil && !errors.Is(err, contract.ErrCannotSave) { // commit reports that error
		return fmt.Errorf("node: %w", err)
	}
	if write == nil {
		return a.commit()
	}
	c.background, c.bytes = backgroundCommit{index: index}, 0
	c.first.Store(0)
	g.ApplyStage.RunInBackground(func() {
		write()
		g.ApplyStage.Enqueue(Task{commitWritten: index})
	})
	return nil
}

// finishCommit waits for the background commit, if there is one, and compacts the log. A commit that found no space is repeated
// synchronously, which can postpone it.
func (a *Applier) finishCommit() error {
	c := &a.stateCommits
	index := c.background.index
	if index == 0 {
		return nil
	}
	c.background = backgroundCommit{}
	isDurable, err := a.group.DiskState.(BackgroundStore).FinishCommit()
	if err != nil {
		return fmt.Errorf("node: commit the state at index %d: %w", index, err)
	}
	if !isDurable {
		return a.commit()
	}
	c.index.Store(index)
	a.trim()
	return nil
}

// advanceCommits finishes the commit that t reports as written, and starts one that is due. It does not wait for a background commit.
func (a *Applier) advanceCommits(t *Task) error {
	background := &a.stateCommits.background
	isDue := t.commit || background.isNextDue
	switch {
	case background.index != 0 && background.index != t.commitWritten:
		background.isNextDue = isDue
		return nil
	case isDue:
		return a.startCommit()
	}
	return a.finishCommit()
}
