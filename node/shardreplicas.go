package node

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
)

// shardHost implements shards.Host. Each operation has its own goroutine, because a state machine may block it.
type shardHost struct {
	node *Node
	wake chan struct{}
	jobs sync.WaitGroup
}

// run starts and evicts shard replicas until the node closes.
func (h *shardHost) run() {
	ticker := time.NewTicker(h.node.options.Tick)
	defer ticker.Stop()
	defer h.jobs.Wait()
	for h.node.awaitWakeup(ticker.C, h.wake) {
		if progressed := h.node.shards.Replicas.Step(); progressed {
			async.Signal(h.wake)
		}
	}
}

// do runs an operation in the background. A failure is logged, and appears in Node.StartErrors.
func (h *shardHost) do(group uint64, done func(error), work func() error) {
	h.jobs.Go(func() {
		err := work()
		h.node.reconciler.note(group, err)
		done(err)
		async.Signal(h.wake)
	})
}

func (h *shardHost) Contents() drive.Contents     { return h.node.directory.Contents() }
func (h *shardHost) Group(id uint64) *drive.Group { return h.node.driveGroup(id) }

func (h *shardHost) StartShard(created apply.CreatedGroup, done func(error)) {
	h.do(created.ID, done, func() error { return h.node.reconciler.startCreated(created) })
}

func (h *shardHost) StopShard(id uint64, done func(error)) {
	n := h.node
	h.do(id, done, func() error {
		g := n.Group(id)
		n.groups.remove(id) // first, so that the status never reports the group as failed
		g.drive.HaltForEviction()
		g.leaveStages()
		// Wait for incoming snapshots, which could otherwise store a file after DeleteShard.
		g.snapshots.saving.Lock()
		defer g.snapshots.saving.Unlock()
		n.registry.forget(id)
		g.emit(Event{Kind: GroupStopped, Detail: "for eviction or restart"})
		return g.closeState()
	})
}

func (h *shardHost) DeleteShard(id uint64, done func(error)) {
	n := h.node
	h.do(id, done, func() error {
		// Rename the state durably first. If the WAL and its tombstone were lost after a crash, a partly deleted state could be opened.
		disk, path := vfs.OS{}, datadir.StatePath(n.options.Dir, id)
		if err := vfs.RemoveAll(path + datadir.SetAside); err != nil {
			return err
		}
		if err := cmp.Or(disk.Rename(path, path+datadir.SetAside), disk.SyncName(path)); vfs.IgnoreMissing(err) != nil {
			return err
		}
		return errors.Join(n.directory.removeState(id), n.snaps.RemoveGroup(id))
	})
}
