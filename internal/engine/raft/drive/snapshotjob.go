package drive

import (
	"errors"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/snap"
)

// snapshotJob writes one view to a snapshot file. The apply stage calls writeIfLive, and then passes
// the job to a background goroutine, which calls complete and passes it back.
type snapshotJob struct {
	group *Group
	view  contract.View
	// file is nil until it is created.
	file SnapshotWriter

	// manifest has only its Meta until the snapshot is durable.
	manifest snap.Manifest
	// paused is how long apply was paused, and took is the total duration.
	paused, took time.Duration
	// err is the first failure. The remaining steps are then skipped.
	err error
}

// newSnapshotJob returns the job for a view of the applied state. The job closes the view.
func (a *Applier) newSnapshotJob(view contract.View) *snapshotJob {
	return &snapshotJob{group: a.group, view: view, manifest: a.appliedManifest()}
}

// appliedManifest describes the position of the applied state.
func (a *Applier) appliedManifest() snap.Manifest {
	at := a.state.Position()
	return snap.Manifest{Meta: snap.Meta{Group: a.group.ID, Index: at.Index, Term: at.Term,
		ConfState: at.Members, Time: at.Clock}}
}

// writeIfLive writes a view that must be written before the next command.
func (j *snapshotJob) writeIfLive() {
	if j.view.Kind == contract.Live {
		j.writeOrAbort()
	}
}

// complete writes any other view, and makes the file durable.
func (j *snapshotJob) complete() {
	if j.view.Kind != contract.Live {
		j.group.FailOnGoexit(j.writeOrAbort)
		if j.group.Rebuilder.isCorruption(j.err) {
			j.group.Fail(j.err)
		}
	}
	if j.err == nil {
		j.manifest, j.err = j.file.Commit()
	}
}

// writeOrAbort calls write, and removes the file unless that succeeds.
func (j *snapshotJob) writeOrAbort() {
	abort := func() {
		if j.file != nil {
			j.err = errors.Join(j.err, j.file.Abort())
		}
	}
	OnUnwind(func() { j.err = j.write() }, abort)
	if j.err != nil {
		abort()
	}
}

// write creates the file, writes the view to it, and closes the view.
func (j *snapshotJob) write() (err error) {
	// A panic fails only the snapshot, unless it may have interrupted the transaction of an on-disk
	// state. It must then stop the group, so that the state is not committed afterwards.
	isLive := j.view.Kind == contract.Live
	if !isLive || j.group.DiskState == nil {
		defer j.group.recoverAsError(&err, "state machine snapshot", 0)
	}
	view := j.view
	j.view = contract.View{Kind: view.Kind} // the job must not keep the view's memory alive
	defer view.Close()

	if j.file, err = j.group.Snapshots.Store.Create(j.manifest.Meta); err != nil {
		return err
	}
	if isLive {
		return view.Write(j.file)
	}
	j.file.SyncIncrementally()
	return view.Write(j)
}

var errCopyDropped = errors.New("the memory of the snapshot's copy is needed")

// Write writes to the file in the background. It fails once the node closes or the group is halted,
// so that shutdown does not wait for a large snapshot, and once the memory of a copy is needed.
func (j *snapshotJob) Write(b []byte) (int, error) {
	n := j.group.Node
	if n.Closing.Load() || j.group.Halted.Load() {
		return 0, ErrClosed
	}
	if j.view.Kind == contract.Copied && n.Memory.Heap.MustDropCopies() {
		return 0, errCopyDropped
	}
	return j.file.Write(b)
}
