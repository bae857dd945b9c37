package sim

import (
	"errors"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// group is the environment of a group of package drive. Every effect of the group passes through here,
// so this is where the invariants check it, and where mutants interfere.
type group struct {
	p     *process
	w     *world
	id    uint64
	drive *drive.Driver

	isAbsent       bool // a shard that is stopping, or a placeholder; see shardhost.go
	awaitsDeletion bool // the placeholder of a shard that has stopped for an eviction
	backgroundJobs int

	inbox     drive.Inbox
	scheduled bool
	inflight  int
	steps     uint64 // counts the scheduled steps of the startup; only the last one runs

	machine   *machine
	stage     *apply.State // wraps the state machine
	tasks     []drive.Task // queued for the apply stage
	memory    []drive.Task // the slice of the last batch of tasks, for reuse
	applyFunc func()       // applyAll as a method value
	due       bool         // applyAll is scheduled
	coroutine *coroutine   // the apply stage as a coroutine, while it may be writing a slow snapshot; else nil

	// State for the invariant checks.
	term, commit uint64          // as of the last check
	inForce      []*pb.ConfState // configurations that were active since the last check
	members      uint64          // the index at which the members were last checked
	handed       *logView        // the log as the core has emitted it
	readBefore   uint64          // index of the last read round, for a mutant
	promises     promises        // as of the last loop iteration
	earlierRun   promises        // as of the start of this process
	silenceHint  hintState
	hasHint      bool     // the replica may have received a hint that its leader is down
	mayVote      []uint64 // by member: the highest term in which it requested a vote that this replica was allowed to grant
	incomingTerm uint64   // the highest term of any message since the last loop iteration
	wasQuiesced  bool
	transfer     *transfer // the operator's leadership transfer in progress, or nil
}

func newGroup(p *process, id uint64) *group {
	g := &group{p: p, w: p.w, id: id, handed: &logView{}, machine: newMachine(p.w.plan.subject),
		mayVote: make([]uint64, len(p.w.hosts)+1), isAbsent: p.node.IsShard(id)}
	g.machine.slow = p.w.plan.config.snapshotTime != 0
	g.applyFunc = g.applyAll
	g.promises, g.earlierRun = p.h.promises[id], p.h.promises[id]
	shared := &drive.Group{ID: id, Node: p.node, Logger: p.w.logger(p.h.id, id),
		Events: g, ApplyStage: g, Limiter: g, SnapshotSender: g, Observer: g}
	if p.h.isFirst() {
		shared.InitialMembers = p.w.voters()
	}
	shared.Watched.Store(p.w.plan.config.watched && p.h.id%2 == 1)
	shared.Snapshots.Store = &groupSnapshots{g}
	if g.stage = apply.New(g.mutateMachine()); p.w.isDurable() {
		m := &durableMachine{machine: g.machine, g: g}
		g.stage, shared.DiskState = apply.New(m), &stateStore{g, m}
	}
	shared.Applier = drive.NewApplier(shared, &checkedStage{State: g.stage, g: g})
	g.drive = drive.NewDriver(shared, p.loop)
	return g
}

// start starts the group, which may query its peers first (node/start.go).
func (g *group) start() error {
	isDeferred, err := g.drive.Start()
	if err == nil && isDeferred {
		g.drive.DeferredStart.Store(drive.NewDeferredStart(g.drive))
	}
	return err
}

// stepStartupAfter schedules the next step of the group's startup, in which it queries its peers or repairs
// its log.
func (g *group) stepStartupAfter(d time.Duration) {
	g.steps++
	step := g.steps
	g.p.after(d, func() {
		if step != g.steps || g.isAbsent || g.p.failed != nil {
			return
		}
		switch done, err := g.drive.DeferredStart.Load().Step(); {
		case err != nil:
			g.drive.Fail(err)
		case !done:
			g.stepStartupAfter(g.p.tickPeriod())
		}
		g.check()
	})
}

// OnStartupResponse runs the next step of the startup at once.
func (g *group) OnStartupResponse() {
	if !g.drive.Started.Load() {
		g.stepStartupAfter(0)
	}
}

// OnStart records that the group has started.
func (g *group) OnStart() {
	h := g.p.h
	h.degraded[g.id], h.lacksSnapshot[g.id] = h.lacks(g.id), false
	if g.p.node.HasTombstone(g.id) {
		g.w.violated("eviction", "node %d starts group %d despite its tombstone", h.id, g.id)
	}
	g.w.stats.reached.add(replicaReadded, h.evicted[g.id])
	h.evicted[g.id] = false
	g.handed = viewOf(g.p.h, g.drive.RaftLog())
	g.term, g.commit = g.drive.Term.Load(), g.drive.Commit.Load()
	g.checkRepaired()
	g.w.stats.reached.add(inherited, g.p.retirement != nil && g.applied() > 0)
}

// Post adds an event to the inbox.
func (g *group) Post(m drive.Event) bool {
	if m.Kind == drive.EventMessages || m.Kind == drive.EventSnapshot {
		g.notePromises(m.Messages)
	}
	taken, due := g.inbox.Add(&m, g.drive.RedundantAckIndex.Load())
	if due {
		g.p.schedule(g)
	}
	return taken
}

// SetDeferrable sets which messages need not wake the group.
func (g *group) SetDeferrable(w replica.Deferrable) {
	if g.inbox.SetDeferrable(w) {
		g.p.schedule(g)
	}
}

// StepAfter wakes the group after d.
func (g *group) StepAfter(d time.Duration) {
	g.p.after(d, func() { g.Post(drive.Event{Kind: drive.EventStep}) })
}

// Drain runs one loop iteration.
func (g *group) Drain() {
	g.scheduled, g.incomingTerm = false, 0
	if g.silenceHint == hintQueued {
		g.silenceHint = hintDelivered
	}
	in := g.inbox.Take()
	g.drive.Step(&in)
	g.inbox.Reuse(&in)
	if !g.drive.IsDispatcher() {
		g.discardUnacceptedMessages()
	}
}

// Close closes the inbox of a shard that stops for an eviction.
func (g *group) Close() drive.Input { return g.inbox.Close() }

// Enqueue queues a task for the apply stage.
func (g *group) Enqueue(t drive.Task) bool {
	if g.p.dead {
		return false
	}
	g.mutateReads(t.Reads)
	g.tasks = append(g.tasks, t)
	g.applySoon()
	return true
}

func (g *group) applySoon() {
	if !g.due && g.coroutine == nil {
		g.due = true
		g.drive.Applier.MarkBusy()
		c := &g.w.plan.config
		g.p.after(g.w.between(c.applyMin, c.applyMax), g.applyFunc)
	}
}

func (g *group) applyAll() {
	switch {
	case g.p.h.broken == lastingHang: // the apply stage never runs again
	case g.w.plan.config.snapshotTime == 0:
		g.drain()
	default:
		g.startCoroutine()
	}
}

// drain runs the tasks that wait for the apply stage.
func (g *group) drain() {
	g.due = false
	tasks := g.tasks
	g.tasks, g.memory = g.memory[:0], nil
	for _, t := range tasks {
		if g.p.dead {
			return
		}
		g.drive.Applier.Do(t)
	}
	clear(tasks)
	g.memory = tasks
	g.check()
}

// RunInBackground runs work, which writes a snapshot or a commit, after a delay.
func (g *group) RunInBackground(work func()) {
	g.backgroundJobs++
	g.p.after(g.w.between(time.Millisecond, 50*time.Millisecond), func() {
		work()
		g.backgroundJobs--
	})
}

// Reserve reserves capacity for a call.
func (g *group) Reserve(*drive.Call) error {
	if g.inflight >= g.w.plan.config.inflightCommands {
		return drive.ErrOverloaded
	}
	g.inflight++
	return nil
}

// Release releases reserved capacity.
func (g *group) Release(*drive.Call) { g.inflight-- }

// OnCaughtUp does nothing in the simulation.
func (g *group) OnCaughtUp() {}

// OnStop does nothing, because simulated calls never wait for capacity.
func (g *group) OnStop() {}

// Emit records an event.
func (g *group) Emit(e drive.Notification) {
	g.note(e.Kind, e.Peer, e.Term, e.Index)
	g.w.trace.say("n%d g%d %s: %s", g.p.h.id, g.id, e.Kind, e.Detail)
	switch e.Kind {
	case drive.GroupFailed:
		g.checkStopped(errors.New(e.Detail))
	case drive.CorruptionRepaired:
		g.w.stats.repaired++
		g.p.h.repaired(g.id, g.drive.RaftLog())
	}
}

// persist checks the core's append request and queues it in the Ready channel.
func (g *group) persist(r drive.AppendRequest) {
	if r.Append != nil {
		g.p.checkMayStore()
		g.writeNext(r.Append.Entries)
		g.handedOut(r.Append)
		g.checkPromise(r.Append.Responses)
	}
	g.p.writer.put(r)
}

// core returns the core of a running group, else nil.
func (g *group) core() *replica.Replica {
	if g.drive.Failure() != nil || g.p.dead {
		return nil
	}
	return g.drive.Core()
}

func (g *group) leads() bool { return g.drive.IsLeader() }

func (g *group) role() raft.StateType { return raft.StateType(g.drive.Role.Load()) }

func (g *group) applied() uint64 { return g.drive.Applier.Applied() }

func (g *group) note(what string, values ...uint64) {
	g.w.trace.note(what, g.p.h.id, g.id, values...)
}

func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.rng.process.Int64N(int64(most-least)+1))
}
