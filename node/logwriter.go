package node

import (
	"errors"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/wal"
)

// logWriter is the goroutine that appends to the WAL. It batches the queued appends of all groups into one write and one
// fsync.
//
// Invariants: appends are acknowledged in order, and only after the fsync. Only this goroutine uses writer; others queue work.
type logWriter struct {
	node    *Node
	writer  *drive.Writer
	appends chan drive.AppendRequest // carries the durable part of each Raft Ready from the event loops

	// startupBatch collects the first updates of new groups, to append them in one write. A group that
	// is new to the log costs a sync and a write that names all groups, so ten thousand of them must
	// not come one by one. It holds at most one update for each starting group.
	startupBatch *queue[startupUpdate]
	// maintenance queues WAL operations other than appends, such as compaction. Each group queues at most one compaction.
	maintenance *queue[func()]
	exited      chan struct{}
}

func newLogWriter(n *Node) *logWriter {
	return &logWriter{node: n, writer: drive.NewWriter(n.drive), maintenance: newQueue[func()](),
		appends: make(chan drive.AppendRequest, appendQueueSize), exited: make(chan struct{}),
		startupBatch: newQueue[startupUpdate]()}
}

// run processes appends until the log writer's queue is closed.
func (w *logWriter) run() {
	defer close(w.exited)
	for {
		select {
		case r, ok := <-w.appends:
			if !ok {
				w.finish()
				return
			}
			// A failed node must not append: its WAL may have been fenced against further use.
			if w.node.drive.Failed.Load() {
				w.writer.Drop(r)
				continue
			}
			switch {
			case w.node.drive.Disk.Full():
				time.Sleep(diskFullBatchDelay)
			case w.writer.HadSeveralGroups:
				yield() // lets the other groups add their appends to this write
			}
			w.writer.Collect(r, w.next)
			updates := w.writer.Updates()
			if err := w.append(updates); err != nil {
				w.node.fail(w.node.directory.withOperatorHint(err))
				w.drain()
				return
			}
			w.node.recordLogged(updates)
			w.node.space.RecordAppend(updates)
			w.writer.Deliver()
			w.node.transport.Flush()
		case <-w.maintenance.wake:
			w.maintain()
		}
	}
}

// close processes the queued appends and stops the goroutine. The event loops must have exited.
func (w *logWriter) close() {
	close(w.appends)
	<-w.exited
}

// diskFullBatchDelay is how long the log writer waits for more appends while the disk is full. Each write is padded to whole
// sectors and no new segment can be allocated, so larger batches make the remaining space last longer.
const diskFullBatchDelay = 10 * time.Millisecond

// next receives from the log writer's queue without blocking.
func (w *logWriter) next() (drive.AppendRequest, bool) {
	select {
	case r, ok := <-w.appends:
		return r, ok
	default:
		return drive.AppendRequest{}, false
	}
}

// append writes updates to the WAL and fsyncs it. While the disk is full it retries, because Raft cannot cancel an append.
// It runs maintenance between attempts, because compaction may free space.
func (w *logWriter) append(updates []wal.Update) error {
	if len(updates) == 0 {
		return nil
	}
	for {
		start := time.Now()
		time.Sleep(w.node.options.logDelay)
		err := w.node.wal().Append(updates, true)
		w.node.reportIfSlow(StageLog, 0, start)
		if !errors.Is(err, wal.ErrDiskFull) {
			w.node.drive.SetWaitingForSpace(false)
			return err
		}
		w.node.drive.SetWaitingForSpace(true)
		select {
		case <-w.maintenance.wake:
			w.maintain()
		case <-time.After(w.node.options.Tick):
		case <-w.node.stopping:
			return err
		}
	}
}

// maintain runs the queued maintenance, and then fails the node if the WAL has failed. The requester of the work may stop
// only its own group, and on an idle node no append would reveal the failure to the other groups.
func (w *logWriter) maintain() {
	for _, work := range w.maintenance.take() {
		work()
	}
	w.node.checkLog()
}

// Maintain queues work that the log writer runs between two appends.
func (p process) Maintain(work func()) { p.logWriter.maintenance.put(work) }

func (p process) MaintainNextTick(work func()) {
	time.AfterFunc(p.options.Tick, func() { p.Maintain(work) })
}

func (p process) RunOnLogWriter(work func() error) error { return p.logWriter.do(work) }

// do runs work on the log writer and waits for it.
func (w *logWriter) do(work func() error) error {
	result := make(chan error, 1)
	w.maintenance.put(func() { result <- work() })
	return w.await(result)
}

// await waits for a result from the log writer, or for the node to close or fail.
func (w *logWriter) await(result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-w.exited:
		return ErrClosed
	case <-w.node.Done():
		return w.node.Err()
	}
}

// drain discards all requests after the log has failed, so that the event loops keep running.
func (w *logWriter) drain() {
	w.writer.Drop()
	for r := range w.appends {
		w.writer.Drop(r)
	}
}

// finish persists the commit indexes at shutdown.
func (w *logWriter) finish() {
	updates := w.node.drive.CommitIndexUpdates()
	if len(updates) == 0 {
		return
	}
	if err := w.node.wal().Append(updates, true); err != nil {
		w.node.log.Warn("failed to persist commit indexes at shutdown", "error", err)
	}
}

// reclaimFullLog lets a full WAL free a sparse segment. The WAL tries that during appends, which a full leader no longer makes.
func (w *logWriter) reclaimFullLog() {
	if !w.node.wal().Full() {
		return
	}
	w.maintenance.put(func() {
		if !w.node.drive.Failed.Load() {
			_ = w.node.wal().Append(nil, false) // logWriter.maintain detects a failed WAL
		}
	})
}

// checkLog fails the node if the WAL has failed.
func (n *Node) checkLog() {
	if err := n.wal().Err(); err != nil {
		n.fail(err)
	}
}

// fsyncDuration returns how long the WAL's current fsync has been running, or 0 if none is in progress.
func (n *Node) fsyncDuration() time.Duration {
	if start := n.wal().SyncStarted(); !start.IsZero() {
		return time.Since(start)
	}
	return 0
}

type startupUpdate struct {
	update wal.Update
	result chan error
}

// appendNow has the log writer persist an update, and waits for it.
func (w *logWriter) appendNow(u wal.Update) error {
	result := make(chan error, 1)
	if isFirst := w.startupBatch.put(startupUpdate{u, result}); isFirst {
		w.maintenance.put(w.appendStartupBatch)
	}
	return w.await(result)
}

// updatesAtOnce bounds one write.
const updatesAtOnce = 512

// appendStartupBatch runs on the log writer. One refused update must not fail the others, so after an error each is tried alone.
func (w *logWriter) appendStartupBatch() {
	waiting := w.startupBatch.take()
	defer clear(waiting) // releases the entries, because this may be the last batch
	for some := range slices.Chunk(waiting, updatesAtOnce) {
		updates := make([]wal.Update, len(some))
		for i := range some {
			updates[i] = some[i].update
		}
		err := w.node.wal().Append(updates, true)
		for i := range some {
			if err != nil && len(some) > 1 {
				some[i].result <- w.node.wal().Append(updates[i:i+1], true)
			} else {
				some[i].result <- err
			}
		}
	}
}
