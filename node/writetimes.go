package node

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/wal"
)

// Observer receives write latencies. Its methods are called concurrently on the write path and must not block.
type Observer interface {
	// Written is called on the leader after it applies a log entry that contains commands.
	Written(WriteTimes)
	// Answered reports the delay between the completion of a command and the wakeup of its caller. It is sampled for
	// one command in 64, on the caller's node.
	Answered(time.Duration)
}

// tracingObserver is implemented by the Observer of package server. Its method is called instead of Written.
type tracingObserver interface {
	WrittenInTrace(WriteTimes, trace.TraceID)
}

// WriteTimes breaks down the latency of a write on the leader into consecutive stages. A write is a batch of
// commands proposed together, usually in one log entry.
type WriteTimes struct {
	Group, Index uint64
	// Queue is the time from the arrival of the first command until the entry was proposed.
	Queue time.Duration
	// Log is the time taken to make the entry durable on the leader.
	Log time.Duration
	// Replicate is the additional time until the entry was committed.
	Replicate time.Duration
	// Apply is the time from the commit until the last command was applied.
	Apply time.Duration
}

// Total returns the sum of all stages. It excludes the delivery of the response.
func (t *WriteTimes) Total() time.Duration { return t.Queue + t.Log + t.Replicate + t.Apply }

// observation holds the observer of a node, and the clock that times the stages.
type observation struct {
	Observer // nil = none, and no clock is read
	begun    time.Time
}

func observe(o Observer) observation { return observation{o, time.Now()} }

// now returns the nanoseconds since the node opened. It is never 0, which means "not yet" in timedWrite.
func (o *observation) now() int64 { return int64(time.Since(o.begun)) + 1 }

// writeTimer times the writes of one group that this node leads. Each stage records when it hands a
// write on, so a write costs five readings of the clock however many commands it carries.
type writeTimer struct {
	*observation
	group uint64
	// waiting is the arrival time of the oldest command that the core has not put into an entry yet; 0 =
	// there is none. The event loop owns it.
	waiting int64
	// first is the index of writes[0], 0 when writes is empty. It lets most calls return without the
	// lock.
	first atomic.Uint64
	mu    struct {
		sync.Mutex
		writes []timedWrite // in flight, sorted by index
	}
}

// timedWrite records when a write left each stage; 0 = not yet.
type timedWrite struct {
	index, term                       uint64 // of its last entry
	queued, packed, logged, committed int64
	traceID                           trace.TraceID // of one of its sampled commands, or zero
}

// timedWritesMax bounds the writes that are timed at once. A leader whose followers are far away has
// several in flight.
const timedWritesMax = 64

// arrivalTime returns the current time if the mail carries commands for the log, else 0.
func (t *writeTimer) arrivalTime(m *drive.Event) int64 {
	if t.Observer != nil && (m.Kind == drive.EventCommand || m.Kind == drive.EventCommands || m.Kind == drive.EventRetry) {
		return t.now()
	}
	return 0
}

// recordQueued records that commands which arrived at time came are about to reach the core; 0 = there are none.
// Earlier commands may have left the core since, because their callers gave up or they went to another
// leader.
func (t *writeTimer) recordQueued(came int64, core *replica.Replica) {
	if t.Observer == nil {
		return
	}
	if core == nil || core.Status().Queued == 0 {
		t.waiting = 0
	}
	if t.waiting == 0 {
		t.waiting = came
	}
}

// recordProposed notes that the leader has given entries to the log writer.
func (t *writeTimer) recordProposed(entries []*pb.Entry) {
	if t.Observer == nil || len(entries) == 0 {
		return
	}
	last := entries[len(entries)-1]
	if last.GetType() != pb.EntryNormal || len(last.GetData()) == 0 {
		return
	}
	now := t.now()
	w := timedWrite{index: last.GetIndex(), term: last.GetTerm(), queued: t.waiting, packed: now}
	if w.queued == 0 {
		w.queued = now // a command that was tried again
	}
	t.waiting = 0
	t.mu.Lock()
	defer t.mu.Unlock()
	writes := t.mu.writes
	for len(writes) > 0 && writes[len(writes)-1].index >= w.index { // another leader has replaced them since
		writes = writes[:len(writes)-1]
	}
	if len(writes) < timedWritesMax {
		writes = append(writes, w)
	}
	t.mu.writes = writes
	t.first.Store(writes[0].index)
}

// log notes that the entries up to index are on the disk.
func (t *writeTimer) log(index uint64, now int64) {
	t.forEachUpTo(index, func(w *timedWrite) {
		if w.logged == 0 {
			w.logged = now
		}
	})
}

// recordCommitted notes that the entries up to index are committed. Only writes that are on the local disk count,
// because the apply stage gets no others.
func (t *writeTimer) recordCommitted(index uint64) {
	t.forEachUpTo(index, func(w *timedWrite) {
		if w.committed == 0 && w.logged != 0 {
			w.committed = t.now()
		}
	})
}

// forEachUpTo calls note for every write up to index.
func (t *writeTimer) forEachUpTo(index uint64, note func(*timedWrite)) {
	if first := t.first.Load(); first == 0 || first > index {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.mu.writes {
		if w := &t.mu.writes[i]; w.index <= index {
			note(w)
		}
	}
}

// apply notes that an entry is applied, and tells the observer if it is the last entry of a write. The
// terms are compared because another leader may have overwritten the entry that was timed.
func (t *writeTimer) apply(e *pb.Entry) {
	if first := t.first.Load(); first == 0 || first > e.GetIndex() {
		return
	}
	now := t.now()
	if w := t.removeUpTo(e.GetIndex()); w.index == e.GetIndex() && w.term == e.GetTerm() && w.committed != 0 {
		times := WriteTimes{Group: t.group, Index: w.index, Queue: time.Duration(w.packed - w.queued),
			Log: time.Duration(w.logged - w.packed), Replicate: time.Duration(w.committed - w.logged),
			Apply: time.Duration(now - w.committed)}
		if o, ok := t.Observer.(tracingObserver); ok {
			o.WrittenInTrace(times, w.traceID)
		} else {
			t.Written(times)
		}
	}
}

// removeUpTo removes the writes up to index, and returns the last of them.
func (t *writeTimer) removeUpTo(index uint64) (last timedWrite) {
	t.mu.Lock()
	defer t.mu.Unlock()
	writes, n := t.mu.writes, 0
	for n < len(writes) && writes[n].index <= index {
		last = writes[n]
		n++
	}
	t.mu.writes = slices.Delete(writes, 0, n)
	if len(t.mu.writes) == 0 {
		t.first.Store(0)
	} else {
		t.first.Store(t.mu.writes[0].index)
	}
	return last
}

// answerSample is the sampling interval: the answer to one command in answerSample is timed.
const answerSample = 64

// responseTimer measures the time from the end of a call until its caller has the answer. It is part of
// the call struct, which is reused for many commands.
type responseTimer struct {
	commands uint32 // how many have used this call struct
	isTimed  bool
	awaited  int64 // when the caller began to wait
	ended    int64 // when the call ended
}

// sampleLatency chooses the commands whose answer is timed.
func (c *pooledCall) sampleLatency() {
	c.timer.commands++
	count := uint64(c.timer.commands)
	if s := c.Session; s != nil { // unlike commands, the sequence number does not depend on the reuse of calls
		count = s.ID + s.Sequence
	}
	c.timer.isTimed = count%answerSample == 1 && c.node.observation.Observer != nil
}

// recordWaitStart notes that the caller begins to wait, which may be after the end of the call.
func (c *pooledCall) recordWaitStart() {
	if c.timer.isTimed {
		c.timer.awaited = c.node.observation.now()
	}
}

// recordFinished notes that the call has ended.
func (c *pooledCall) recordFinished() {
	if c.timer.isTimed {
		c.timer.ended = c.node.observation.now()
	}
}

// recordDelivered tells the observer how long the caller went on waiting after the call had ended.
func (c *pooledCall) recordDelivered() {
	if a := &c.timer; a.isTimed && c.Err == nil {
		c.node.observation.Answered(time.Duration(c.node.observation.now() - max(a.awaited, a.ended)))
	}
	c.timer.isTimed = false
}

// recordLogged tells the timers of the groups what the log writer has written.
func (n *Node) recordLogged(updates []wal.Update) {
	if n.observation.Observer == nil {
		return
	}
	now := n.observation.now()
	for i := range updates {
		entries := updates[i].Entries
		if len(entries) == 0 {
			continue
		}
		if g := n.Group(updates[i].Group); g != nil {
			g.timer.log(entries[len(entries)-1].GetIndex(), now)
		}
	}
}
