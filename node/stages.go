package node

import (
	"runtime"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
)

// worker runs an event loop. Only it calls the cores of its groups. It never touches a disk or user code, and waits only for
// its next event.
type worker struct {
	node   *Node
	loop   *drive.Loop
	first  bool // the first worker also does the work of a tick that concerns the whole node
	wake   chan struct{}
	flush  *time.Timer
	stop   chan struct{}
	exited chan struct{}

	mu struct {
		sync.Mutex
		runnable []*Group // have something in their inbox
	}
	spare []*Group // the slice runnable is swapped with
}

var _ drive.LoopEnvironment = (*worker)(nil)

// workersMax is the most event loops that a node has. They share the log writer and the transport, so further loops would only
// wait for those.
const workersMax = 4

// busyGroups is how many groups of one event loop have to write at once for the loop to count as busy: see
// drive.Options.BusyGroups.
const busyGroups = 8

// newWorkers makes the event loops of a node: one for every two processors, because the other stages
// need the rest. With more loops each finds less to do in a pass, and the same work leaves in more and
// smaller writes.
func newWorkers(n *Node) []*worker {
	processors := min(runtime.GOMAXPROCS(0), runtime.NumCPU())
	workers := make([]*worker, max(1, min(processors/2, workersMax)))
	for i := range workers {
		w := &worker{node: n, first: i == 0, wake: make(chan struct{}, 1), stop: make(chan struct{}),
			exited: make(chan struct{}), flush: time.NewTimer(time.Hour)}
		w.flush.Stop()
		w.loop = drive.NewLoop(n.drive, cap(n.ready)/len(workers), w)
		workers[i] = w
	}
	return workers
}

// workerOf returns the event loop of a group.
func (n *Node) workerOf(group uint64) *worker { return n.workers[group%uint64(len(n.workers))] }

// schedule makes the loop run a turn of g soon.
func (w *worker) schedule(g *Group) {
	if !g.scheduled.CompareAndSwap(false, true) {
		return
	}
	w.mu.Lock()
	w.mu.runnable = append(w.mu.runnable, g)
	w.mu.Unlock()
	w.Kick()
}

// Kick wakes the loop for another pass.
func (w *worker) Kick() { signal(w.wake) }

// Persist puts a Ready into the Ready channel, which has room for it.
func (w *worker) Persist(r drive.Ready) {
	if r.Append != nil && r.Driver.Leads() {
		r.Driver.Env.(groupEnvironment).timer.pack(r.Append.Entries)
	}
	w.node.ready <- r
}

// FlushAfter has the cores send their deferred messages after d.
func (w *worker) FlushAfter(d time.Duration) { w.flush.Reset(d) }

func (w *worker) takeRunnable() []*Group {
	w.mu.Lock()
	defer w.mu.Unlock()
	groups := w.mu.runnable
	w.mu.runnable, w.spare = w.spare[:0], groups
	return groups
}

// run is the event loop. A ticker holds at most one tick, so no burst of ticks follows a pause. Raft would mistake a burst for
// a long silence of the leader.
func (w *worker) run() {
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
				w.node.drive.OnTick(w.node.wal().Full(), w.node.syncing())
			}
			w.loop.Tick()
		}
		runnable := w.takeRunnable()
		for _, g := range runnable {
			g.turn()
		}
		clear(runnable)
		w.loop.Finish()
		w.node.transport.Flush()
		w.node.slow(StageLoop, 0, begun)
	}
}

// checkLog stops the node if its log has failed, even while no group appends.
func (n *Node) checkLog() {
	if err := n.wal().Err(); err != nil {
		n.fail(err)
	}
}

// syncing returns for how long the current sync of the log has run, 0 when there is none.
func (n *Node) syncing() time.Duration {
	if begun := n.wal().SyncStarted(); !begun.IsZero() {
		return time.Since(begun)
	}
	return 0
}
