package node

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/statemachine"
)

// Group is one raft group on this node. Its methods may be called from any goroutine.
//
// Package drive has what its stages do: the event loop calls its core, the apply stage its state machine, and the log
// writer writes its part of the log. The rest of this package gives them goroutines, and what they have to guard.
type Group struct {
	id     uint64
	node   *Node
	worker *worker
	log    *slog.Logger
	drive  *drive.Driver

	admission admission // of this node's own calls
	forwarded admission // of those that other nodes forward
	inbox     struct {
		sync.Mutex
		drive.Inbox
		since int64 // when the first of the commands in there came, 0 = there are none
	}
	timer     writeTimer
	scheduled atomic.Bool // a turn is due
	tasks     *serial[drive.Task]
	snapshots snapshots
	state     *diskState // nil = the state is in memory
	queries   *queries   // of the state on disk
	checks    checks

	starting    sync.WaitGroup
	startupWake chan struct{}              // holds a token when a peer has answered
	founded     atomic.Pointer[time.Time]  // when this life of the node began the group as new, nil = it did not
	toldMembers atomic.Pointer[Membership] // as the peer has told it that says that this node was removed
}

// newGroup makes a group that no other part of the node knows of yet. first has the members that it begins with.
func (n *Node) newGroup(id uint64, machine statemachine.Machine, first []uint64) *Group {
	w := n.workerOf(id)
	g := &Group{id: id, node: n, worker: w, log: n.log.With("group", id), startupWake: make(chan struct{}, 1)}
	g.snapshots.group = g
	g.timer.observation, g.timer.group = &n.observation, id
	shared := &drive.Group{ID: id, Node: n.drive, Log: g.log, Env: groupEnvironment{g}, First: first}
	shared.Snapshots.Store = &g.snapshots
	checked := g.checked(machine)
	stage := apply.New(checked)
	if stage.IsDurable() {
		g.state, g.queries = &diskState{stage: stage, machine: checked, dir: n.statePath(id)}, newQueries(n.pool)
		shared.State = g.state
	}
	shared.Applier = drive.NewApplier(shared, timedStage{stage, &g.timer})
	g.drive = drive.NewDriver(shared, w.loop)
	g.tasks = newSerial(n.pool, g.apply)
	for _, a := range []*admission{&g.admission, &g.forwarded} {
		a.group.limit(n.options.InflightCommands, n.options.InflightBytes)
	}
	g.admission.node, g.forwarded.node = &n.inflight, &n.forwarded
	return g
}

// apply runs in the apply stage.
func (g *Group) apply(t drive.Task) {
	begun := time.Now()
	g.drive.Applier.Begin()
	g.drive.Applier.Do(t)
	g.node.slow(StageApply, g.id, begun)
}

// closeApply ends the apply stage and refuses what it has not done. It waits for the reads that the stage has begun.
func (g *Group) closeApply() {
	for _, t := range g.tasks.end() {
		g.drive.Applier.Refuse(t)
	}
	g.drive.Applier.Close()
	if g.queries != nil {
		g.queries.wait()
	}
}

// ID returns the id of the group.
func (g *Group) ID() uint64 { return g.id }

// Leader returns the node that leads the group as far as this node knows, 0 = none.
func (g *Group) Leader() uint64 { return lifeid.Member(g.leader()) }

// leader returns the life that leads.
func (g *Group) leader() uint64 { return g.drive.Leader.Load() }

// Go queues a command for the log and returns at once. The command's memory passes to the node.
// What cannot be admitted is finished at once, with the reason.
//
// Calls keep their order: one that is applied is applied after all that were made before it by the
// same goroutine and are applied. That is why a call that fails for sure because the leader changed
// ends with a [NotLeaderError] here, while Propose tries it again.
func (g *Group) Go(command []byte) Call { return g.start(newCall(g, command)).handle() }

func (g *Group) start(c *pooledCall) *pooledCall {
	c.sample()
	if err := g.admit(&c.Call, true); err != nil {
		c.Refuse(err)
		return c
	}
	g.drive.Propose(&c.Call)
	return c
}

// Propose replicates a command and returns the state machine's answer. The command's memory passes
// to the node. While there is no room it waits, after those that came before. A command that a change
// of leader has surely lost is tried again until ctx ends. [AdviceOf] tells what an error means.
func (g *Group) Propose(ctx context.Context, command []byte) (Result, error) {
	c := newCall(g, command)
	c.Retry = true
	return g.run(ctx, c)
}

// run waits for room, queues a command for the log and waits for its end.
func (g *Group) run(ctx context.Context, c *pooledCall) (Result, error) {
	c.sample()
	if err := g.awaitAdmission(ctx, c, true); err != nil {
		c.Refuse(err)
		return Result{}, err
	}
	g.drive.Propose(&c.Call)
	return c.wait(ctx, nil, nil)
}

// admit takes room for a call at once, or says why not.
func (g *Group) admit(c *drive.Call, command bool) error {
	if err := g.drive.Check(c, command); err != nil {
		return err
	}
	return groupEnvironment{g}.Admit(c)
}

// awaitAdmission takes room for a call when its turn comes.
func (g *Group) awaitAdmission(ctx context.Context, c *pooledCall, command bool) error {
	if err := g.drive.Check(&c.Call, command); err != nil {
		return err
	}
	switch err := g.admission.wait(ctx, len(c.Payload)); err {
	case nil:
		return nil
	case errAdmissionClosed:
		return g.drive.StopError()
	default:
		return fmt.Errorf("%w: no room before %w", ErrOverloaded, err)
	}
}

// post puts something into the inbox, and has the event loop make a turn if that calls for one.
func (g *Group) post(m drive.Mail) bool {
	settled := g.drive.Settled.Load()
	g.inbox.Lock()
	taken, due := g.inbox.Add(&m, settled)
	if g.inbox.since == 0 {
		g.inbox.since = g.timer.came(&m)
	}
	g.inbox.Unlock()
	if due {
		g.worker.schedule(g)
	}
	return taken
}

// turn runs on the worker.
func (g *Group) turn() {
	g.scheduled.Store(false)
	g.inbox.Lock()
	in, since := g.inbox.Take(), g.inbox.since
	g.inbox.since = 0
	g.inbox.Unlock()
	g.timer.wait(since, g.drive.Core())
	g.drive.Turn(&in)
	g.timer.wait(0, g.drive.Core())
	g.inbox.Lock()
	g.inbox.Reuse(&in)
	g.inbox.Unlock()
}
