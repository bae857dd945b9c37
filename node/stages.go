package node

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// This file runs the three stages of package drive, in the order in which a write passes them: the event loop (worker),
// the log writer (logWriter) and the apply stage (Group.apply).

// eventLoop runs an event loop. Only it calls the cores of its groups. It never touches a disk or user code, and waits only for
// its next event.
type eventLoop struct {
	node    *Node
	loop    *drive.Loop
	first   bool // the first worker also does the work of a tick that concerns the whole node
	wake    chan struct{}
	flush   *time.Timer
	flushed time.Time // when flush fired last
	stop    chan struct{}
	exited  chan struct{}

	mu struct {
		sync.Mutex
		runnable []*Group // have something in their inbox
	}
	spare []*Group // the slice runnable is swapped with
}

var _ drive.LoopEnvironment = (*eventLoop)(nil)

// eventLoopsMax is the most event loops that a node has. They share the log writer and the transport, so further loops would only
// wait for those.
const eventLoopsMax = 4

// busyGroups is how many groups of one event loop have to write at once for the loop to count as busy: see
// drive.Options.BusyGroups.
const busyGroups = 8

// newEventLoops makes the event loops of a node: one for every two processors, because the other stages
// need the rest. With more loops each finds less to do in a pass, and the same work leaves in more and
// smaller writes.
func newEventLoops(n *Node) []*eventLoop {
	processors := min(runtime.GOMAXPROCS(0), runtime.NumCPU())
	workers := make([]*eventLoop, max(1, min(processors/2, eventLoopsMax)))
	for i := range workers {
		w := &eventLoop{node: n, first: i == 0, wake: make(chan struct{}, 1), stop: make(chan struct{}),
			exited: make(chan struct{}), flush: time.NewTimer(time.Hour)}
		w.flush.Stop()
		w.loop = drive.NewLoop(n.drive, cap(n.ready)/len(workers), w)
		workers[i] = w
	}
	return workers
}

// eventLoopOf returns the event loop of a group.
func (n *Node) eventLoopOf(group uint64) *eventLoop {
	return n.eventLoops[group%uint64(len(n.eventLoops))]
}

func (s groupEnvironment) Post(m drive.Event) bool { return s.post(m) }

// post puts a mail into the inbox, and schedules a turn if one is due. It reports false if the inbox is closed.
func (g *Group) post(m drive.Event) bool {
	settled := g.drive.Settled.Load()
	g.inbox.Lock()
	taken, due := g.inbox.Add(&m, settled)
	if g.inbox.since == 0 {
		g.inbox.since = g.timer.arrivalTime(&m)
	}
	g.inbox.Unlock()
	if due {
		g.eventLoop.schedule(g)
	}
	return taken
}

// schedule makes the loop run a turn of g soon.
func (w *eventLoop) schedule(g *Group) {
	if !g.scheduled.CompareAndSwap(false, true) {
		return
	}
	w.mu.Lock()
	w.mu.runnable = append(w.mu.runnable, g)
	w.mu.Unlock()
	w.Kick()
}

// Kick wakes the loop for another pass.
func (w *eventLoop) Kick() { signal(w.wake) }

// run is the event loop. A ticker holds at most one tick, so no burst of ticks follows a pause. Raft would mistake a burst for
// a long silence of the leader.
func (w *eventLoop) run() {
	defer close(w.exited)
	ticker := time.NewTicker(w.node.options.Tick)
	defer ticker.Stop()
	for {
		var ticked bool
		select {
		case <-w.wake:
		case <-ticker.C:
			ticked = true
		case <-w.flush.C:
			w.flushed = time.Now()
			w.loop.Flush()
		case <-w.stop:
			return
		}
		if w.node.inflight.commands()+w.node.forwarded.commands() > 1 {
			runtime.Gosched() // lets clients submit their next calls, which then share this pass
		}
		begun := time.Now()
		if ticked {
			if w.first {
				w.node.checkLog()
				w.node.drive.OnTick(w.node.logRejectsWrites(), w.node.fsyncDuration())
			}
			w.loop.Tick()
		}
		runnable := w.takeRunnable()
		for _, g := range runnable {
			g.step()
		}
		clear(runnable)
		w.loop.Finish()
		w.node.transport.Flush()
		w.node.reportIfSlow(StageLoop, 0, begun)
	}
}

func (w *eventLoop) takeRunnable() []*Group {
	w.mu.Lock()
	defer w.mu.Unlock()
	groups := w.mu.runnable
	w.mu.runnable, w.spare = w.spare[:0], groups
	return groups
}

// step gives the contents of the inbox to the driver. It runs on the event loop.
func (g *Group) step() {
	g.scheduled.Store(false)
	g.inbox.Lock()
	in, since := g.inbox.Take(), g.inbox.since
	g.inbox.since = 0
	g.inbox.Unlock()
	g.timer.recordQueued(since, g.drive.Core())
	g.drive.Step(&in)
	g.timer.recordQueued(0, g.drive.Core())
	g.inbox.Lock()
	g.inbox.Reuse(&in)
	g.inbox.Unlock()
}

// readyChannelSize is the capacity of the Ready channel. The event loops stop collecting Readys before
// it is full.
const readyChannelSize = 4096

// Persist puts a Ready into the Ready channel, which has room for it.
func (w *eventLoop) Persist(r drive.Ready) {
	if r.Append != nil && r.Driver.IsLeader() {
		r.Driver.Events.(groupEnvironment).timer.recordProposed(r.Append.Entries)
	}
	w.node.ready <- r
}

// HandleRaft posts raft's messages from a peer to the event loop.
func (h handler) HandleRaft(from, group uint64, messages []*pb.Message) {
	if g := h.node.Group(group); g != nil {
		g.post(drive.Event{Kind: drive.EventMessages, From: from, Messages: messages})
	}
}

// HandleRequest dispatches all other frames from a peer.
func (h handler) HandleRequest(from, group uint64, kind transport.Kind, payload []byte) {
	n := h.node
	var err error
	switch kind {
	case drive.KindForward, drive.KindPass:
		err = n.drive.HandleForward(n.driveGroup(group), group, from, kind, payload)
	case drive.KindQuery:
		err = n.drive.HandleQuery(n.driveGroup(group), group, from, payload)
	case drive.KindReply:
		err = n.drive.HandleReply(from, payload)
	case kindControl, kindControlResponse:
		err = n.control.handle(from, group, kind, payload)
	case kindQuestionResponse:
		err = n.control.handleQuestionResponse(from, payload)
	case drive.KindFetch, drive.KindEntries, drive.KindTermRequest, drive.KindTerm, drive.KindSnapshotRequest:
		if g := n.driveGroup(group); g != nil {
			err = g.HandleStartupFrame(from, kind, payload)
		}
	case drive.KindQuiesce, drive.KindWake, drive.KindHeartbeat:
		err = n.drive.HandleLivenessFrame(from, kind, payload, n.driveGroup)
	default:
		err = fmt.Errorf("node: frame of unknown kind %d", kind)
	}
	if err != nil {
		n.log.Warn("request dropped", "from", from, "group", group, "error", err)
	}
}

func (s groupEnvironment) Drain() { s.step() }

func (s groupEnvironment) SetDeferrable(w replica.Deferrable) {
	s.inbox.Lock()
	due := s.inbox.SetDeferrable(w)
	s.inbox.Unlock()
	if due {
		s.eventLoop.schedule(s.Group)
	}
}

func (s groupEnvironment) Close() drive.Input {
	s.inbox.Lock()
	defer s.inbox.Unlock()
	return s.inbox.Close()
}

// FlushAfter has the cores send their deferred messages after d, or at once if nothing was deferred for that long. A lone write has no
// next entry to carry its commit index, and clients that follow a read on another member wait for that index.
func (w *eventLoop) FlushAfter(d time.Duration) {
	if time.Since(w.flushed) > d {
		d = 0
	}
	w.flush.Reset(d)
}

// logWriter is the log writer: one goroutine that takes everything waiting in the Ready channel,
// writes it with one write and one sync, and then delivers the responses in order.
type logWriter struct {
	node   *Node
	writer *drive.Writer
	// maintenance queues work on the log other than appends, such as truncation. Each group has at most one
	// truncation queued.
	maintenance *queue[func()]
	exited      chan struct{}
}

func newLogWriter(n *Node) *logWriter {
	return &logWriter{node: n, writer: drive.NewWriter(n.drive), maintenance: newQueue[func()](),
		exited: make(chan struct{})}
}

// run ends when the Ready channel is closed.
func (a *logWriter) run() {
	defer close(a.exited)
	for {
		select {
		case r, ok := <-a.node.ready:
			if !ok {
				a.finish()
				return
			}
			if a.node.drive.Failed.Load() { // the log may be fenced: see Retire in package drive
				a.writer.Drop(r)
				continue
			}
			switch {
			case a.node.drive.Disk.Full():
				time.Sleep(diskFullBatchDelay)
			case a.writer.HadSeveralGroups:
				yield() // lets the other groups add their appends to this write
			}
			a.writer.Collect(r, a.next)
			updates := a.writer.Updates()
			if err := a.append(updates); err != nil {
				a.node.fail(a.node.withRemedy(err))
				a.drain()
				return
			}
			a.node.recordLogged(updates)
			a.node.space.RecordAppend(updates)
			a.writer.Deliver()
			a.node.transport.Flush()
		case <-a.maintenance.wake:
			a.maintain()
		}
	}
}

// diskFullBatchDelay is how long a write waits for more appends while the disk is full. Every write uses whole sectors and there
// is no next segment, so without larger batches this node would run out of room and fall behind the other members.
const diskFullBatchDelay = 10 * time.Millisecond

// next takes another Ready out of the channel if there is one.
func (a *logWriter) next() (drive.Ready, bool) {
	select {
	case r, ok := <-a.node.ready:
		return r, ok
	default:
		return drive.Ready{}, false
	}
}

// append writes to the log. While the disk is full it retries, because raft cannot take back an append, and does the
// upkeep meanwhile, because truncation may make room.
func (a *logWriter) append(updates []wal.Update) error {
	if len(updates) == 0 {
		return nil
	}
	for {
		begun := time.Now()
		err := a.node.wal().Append(updates, true)
		a.node.reportIfSlow(StageLog, 0, begun)
		if !errors.Is(err, wal.ErrDiskFull) {
			a.node.drive.SetStopped(false)
			return err
		}
		a.node.drive.SetStopped(true)
		select {
		case <-a.maintenance.wake:
			a.maintain()
		case <-time.After(a.node.options.Tick):
		case <-a.node.stopping:
			return err
		}
	}
}

// maintain does the upkeep, and then stops the node if the log has failed. The stage that asked for the work may react
// to an error by stopping only its own group, but all groups share the log, and it may be that none appends again.
func (a *logWriter) maintain() {
	for _, work := range a.maintenance.take() {
		work()
	}
	a.node.checkLog()
}

func (p process) Maintain(work func()) { p.logWriter.maintenance.put(work) }

func (p process) MaintainNextTick(work func()) { p.logWriter.later(work) }

func (p process) RunOnLogWriter(work func() error) error { return p.runOnLogWriter(work) }

// runOnLogWriter runs work on the log writer and waits for it.
func (n *Node) runOnLogWriter(work func() error) error {
	result := make(chan error, 1)
	n.logWriter.maintenance.put(func() { result <- work() })
	return n.await(result)
}

// await waits for a result from the log writer, or for the node to close or fail.
func (n *Node) await(result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-n.logWriter.exited:
		return ErrClosed
	case <-n.done:
		return n.err
	}
}

// later queues upkeep after one tick.
func (a *logWriter) later(work func()) {
	time.AfterFunc(a.node.options.Tick, func() { a.maintenance.put(work) })
}

// drain discards all Readys after the log has failed, so that the event loops keep running.
func (a *logWriter) drain() {
	a.writer.Drop()
	for r := range a.node.ready {
		a.writer.Drop(r)
	}
}

// finish writes the commit indexes when the node closes.
func (a *logWriter) finish() {
	updates := a.node.drive.Commits()
	if len(updates) == 0 {
		return
	}
	if err := a.node.wal().Append(updates, true); err != nil {
		a.node.log.Warn("commit index not written at the end", "error", err)
	}
}

// checkLog stops the node if its log has failed, even while no group appends.
func (n *Node) checkLog() {
	if err := n.wal().Err(); err != nil {
		n.fail(err)
	}
}

// fsyncDuration returns for how long the current sync of the log has run, 0 when there is none.
func (n *Node) fsyncDuration() time.Duration {
	if begun := n.wal().SyncStarted(); !begun.IsZero() {
		return time.Since(begun)
	}
	return 0
}

// openApply creates the apply stage: a goroutine of the node's pool calls Group.apply for one task after the other.
func (g *Group) openApply() { g.tasks = newSerial(g.node.pool, g.apply) }

func (s groupEnvironment) OnStart() { s.tasks.start() }

func (s groupEnvironment) Enqueue(t drive.Task) bool {
	s.timer.recordCommitted(s.drive.Commit.Load())
	return s.tasks.put(t)
}

func (s groupEnvironment) RunQuery(read func()) { s.queries.do(read) }

// apply runs in the apply stage.
func (g *Group) apply(t drive.Task) {
	begun := time.Now()
	g.drive.Applier.MarkBusy()
	g.drive.Applier.Do(t)
	g.node.options.Memory.Observe()
	g.node.reportIfSlow(StageApply, g.id, begun)
}

// closeApply ends the apply stage and refuses its queued tasks. It waits for the reads that the stage has begun.
func (g *Group) closeApply() {
	for _, t := range g.tasks.stop() {
		g.drive.Applier.Reject(t)
	}
	g.drive.Applier.Close()
	if g.queries != nil {
		g.queries.wait()
	}
}
