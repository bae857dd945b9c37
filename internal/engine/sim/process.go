package sim

import (
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/cluster/peerfilter"
	"github.com/connectraft/connect/internal/engine/cluster/rejoin"
	"github.com/connectraft/connect/internal/engine/cluster/shards"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	formats "github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

const walDir = "data/wal"

// process is one run of a node, from its start to its end. It runs package drive as package node does,
// with events in virtual time instead of goroutines.
type process struct {
	h    *host
	w    *world
	boot uint64 // sequence number among the host's processes
	// identity is what the process sends in handshakes, and id the replica ID in it. Its log may still be that of the previous replica.
	identity *transport.Identity
	id       uint64
	dead     bool
	// heardUntil is when the last frame sent by this process arrives.
	heardUntil int64
	opened     bool // its groups have been created
	failed     error

	node        *drive.Node
	forwards    *drive.Requests[drive.SentBatch]
	loop        *drive.Loop
	writer      *writer
	groups      []*group // by id, from 1
	dispatchers []*group // one per shard
	shards      *shards.Manager

	runnable []*group
	ran      []*group // the slice of the last pass, for reuse
	pass     func()   // runs one pass of the event loop
	passing  bool     // a pass is scheduled
	probedAt int64    // when probeFreeSpace last probed the disk

	rejoinNode    *rejoin.Node
	rejoin        *rejoin.Rejoin
	peerFilter    *peerfilter.Filter
	members       []uint64 // the result of peerFilter.Peers
	removed       removedPeers
	handshakes    []handshakeResult // by member
	isRegistering bool              // a change that registers incarnations is in progress

	// State for the invariant checks.
	isInRejoin bool              // Rejoin.Step is running
	retirement *drive.Retirement // the most recent retirement, observed at retiredAt
	retiredAt  int64
	heardAt    map[uint64]int64 // by other replica of the member: the last tick at which a leader reported a connection to it

	requests   *drive.Requests[pendingRequest]
	changeRuns []*changeRun

	lost  []uint64 // peers with a pending notification of a broken connection
	peers []uint64 // the result of Peers, for reuse
}

var (
	_ drive.Process         = (*process)(nil)
	_ drive.LoopEnvironment = (*process)(nil)
)

func newProcess(h *host) *process {
	p := &process{h: h, w: h.w, boot: h.boots, removed: removedPeers{}, heardAt: map[uint64]int64{},
		handshakes: make([]handshakeResult, len(h.w.hosts)+1)}
	p.pass = p.passOnce
	p.requests = drive.NewRequests[pendingRequest](0)
	p.forwards = drive.NewRequests[drive.SentBatch](p.w.rng.process.Uint64())
	return p
}

// options derives the options from the plan, as package node does from its configuration.
func (p *process) options() drive.Options {
	c := &p.w.plan.config
	o := drive.Options{Tick: c.tick, ElectionTicks: c.electionTicks, HeartbeatTicks: c.heartbeatTicks,
		Lease: c.lease(), SyncTimeout: c.electionTime(), CommandBytes: c.commandBytes, EntryBytes: c.entryBytes,
		InflightBytes: int64(c.inflightBytes), SnapshotEntries: c.snapshotEntries, SnapshotBytes: c.snapshotBytes,
		ClusterName: p.h.cluster(), Member: p.h.id, Join: !p.h.isFirst(),
		HasConfiguredPeers: p.h.hasConfiguredPeers(), Shards: c.shards}
	if o.BusyGroups = c.groups + 1; c.busy {
		o.BusyGroups = 1
	}
	if p.w.is(longLease) {
		o.Lease *= 3
	}
	return o
}

func (p *process) rejoinConfig() rejoin.Config {
	o := rejoin.Config{Initial: p.w.voters(), JoinTimeouts: p.w.joinTimeouts(), ReplaceAfter: p.w.plan.config.replaceAfter,
		Process: p, Directory: dataDirectory{p}}
	if p.node.Join {
		o.Initial = append(o.Initial, p.h.id)
	}
	for _, h := range p.w.hosts {
		if !h.isFirst() && h != p.h && !p.w.is(blindBootstrap) {
			o.Joining = append(o.Joining, h.id)
		}
	}
	return o
}

// joinTimeouts returns how long a bootstrap waits for a joining host that is down. The result is 0, so that runs can start,
// or effectively infinite if such a host may already be a member. Package node guarantees nothing if those members stay
// down past its real timeout while the initial members lose all data.
func (w *world) joinTimeouts() int {
	for _, o := range w.oracle.groups {
		if len(o.used) > w.plan.config.replicas && len(o.configs) > 1 {
			return 1 << 20
		}
	}
	return 0
}

// isSilent reports whether the process is dead and has no frames in transit.
func (p *process) isSilent() bool {
	const soon = int64(10 * time.Millisecond) // time for a delivered message to reach a log
	return p.dead && p.w.now > p.heardUntil+soon &&
		!slices.ContainsFunc(p.w.hosts, func(h *host) bool { return h.pausedUntil+soon > p.w.now })
}

// after schedules an action of this process. It does not run while the host is paused, or after the process has died.
func (p *process) after(d time.Duration, do func()) {
	p.w.put(p.w.now+int64(d), task{of: p, do: do})
}

func (p *process) perform(do func()) {
	switch {
	case p.dead:
	case p.h.pausedUntil > p.w.now:
		p.w.put(p.h.pausedUntil, task{of: p, do: do})
	default:
		do()
	}
}

// receive delivers a frame. Like perform, it waits while the host is paused, and does nothing if the process is dead.
func (p *process) receive(deliver func(*process)) {
	switch {
	case p.dead:
	case p.h.pausedUntil > p.w.now:
		p.w.at(p.h.pausedUntil, func() { p.receive(deliver) })
	default:
		deliver(p)
	}
}

// open opens the log and starts the groups (node.Open and StartGroup). It reports false when the
// process cannot start now.
func (p *process) open() bool {
	c := &p.w.plan.config
	p.node = &drive.Node{Options: p.options(), Logger: p.w.logger(p.h.id, 0), Clock: clocks.New(p.h.readClocks),
		Network: p, Process: p, Peers: drive.NewPeers(p.boot), Forwards: p.forwards}
	if c.detectsDown {
		p.node.IsBlocked = func(uint64) bool { return true } // a step-down must be safe whatever has stalled the commits
	}
	// An upgraded cluster activates two format levels in the middle of a run, each after a restart.
	if !c.upgraded || p.boot > 1 {
		common := formats.NewestFormat
		if c.upgraded && p.boot == 2 {
			common = formats.PreviousFormat
		}
		p.node.Formats.SetSupport(formats.Support{Common: common})
	}
	p.rejoinNode = rejoin.NewNode(p.node, p.rejoinConfig())
	if err := p.rejoinNode.OpenLog(p.h.hasPeers()); err != nil {
		p.h.checkOpenError(err)
		return false
	}
	p.noteCluster()
	p.SetIdentity(p.node.AdvertisedIdentity().Handshake())
	p.rejoin, p.peerFilter = rejoin.New(p.rejoinNode, p.Peers), peerfilter.New(&p.node.Options, p.node.Peers.Ticks)
	p.loop = drive.NewLoop(p.node, c.readyQuota, p)
	p.writer = newWriter(p)
	for id := uint64(1); id <= uint64(c.groups); id++ {
		p.groups = append(p.groups, newGroup(p, id))
	}
	p.openShards()
	p.opened = true
	for _, g := range p.groups {
		if g.isAbsent {
			continue
		}
		if err := g.start(); err != nil {
			p.h.checkOpenError(err)
			return false
		}
	}
	return true
}

// run starts the timers and loops of a process that has opened its log.
func (p *process) run() {
	if p.failed != nil {
		p.exit()
		return
	}
	p.after(p.tickPeriod(), p.tick)
	p.after(0, p.membershipRound)
	p.after(0, p.tickRejoin)
	for _, g := range p.groups {
		if g.drive.DeferredStart.Load() != nil {
			g.stepStartupAfter(0)
		}
	}
}

// tick handles a tick of the event loop. Ticks never burst, because the next one is scheduled from now.
func (p *process) tick() {
	p.probeFreeSpace()
	p.node.OnTick(p.node.WAL().Full(), p.writer.syncing())
	if p.w.plan.config.detectsDown {
		suspecting := p.node.SuspectSilentLeaders()
		for _, g := range p.groups {
			if slices.Contains(suspecting, g.drive.Group) {
				g.silenceHint = hintQueued
			}
		}
	}
	p.notePlan()
	p.stepShards()
	p.loop.Tick()
	p.loop.Finish()
	for _, g := range p.groups {
		g.tickTransfer()
	}
	p.checkAll()
	p.after(p.tickPeriod(), p.tick)
}

func (p *process) tickPeriod() time.Duration {
	return time.Duration(float64(p.w.plan.config.tick) / p.h.rate)
}

// schedule schedules a loop iteration for g.
func (p *process) schedule(g *group) {
	if g.scheduled {
		return
	}
	g.scheduled = true
	p.runnable = append(p.runnable, g)
	p.Kick()
}

// Kick schedules a pass of the event loop.
func (p *process) Kick() {
	if p.passing {
		return
	}
	p.passing = true
	p.after(p.w.between(time.Microsecond, 50*time.Microsecond), p.pass)
}

func (p *process) passOnce() {
	p.passing = false
	runnable := p.runnable
	p.runnable = p.ran
	for _, g := range runnable {
		g.Drain()
	}
	p.ran = runnable[:0]
	p.loop.Finish()
	p.checkAll()
}

// Persist puts a Ready into the Ready channel.
func (p *process) Persist(r drive.AppendRequest) { p.group(r.Driver.ID).persist(r) }

// FlushAfter makes the cores send their deferred messages after d.
func (p *process) FlushAfter(d time.Duration) {
	p.after(d, func() {
		p.loop.Flush()
		p.loop.Finish()
		p.checkAll()
	})
}

func (p *process) checkAll() {
	for _, g := range p.groups {
		g.check()
	}
}

// peerLost handles the loss of a frame to a peer, like package node.
func (p *process) peerLost(peer uint64) {
	p.node.FailForwards(peer)
	p.failRequests(peer)
	for _, g := range p.groups {
		g.drive.PeerDisconnected(peer)
		g.hasHint = g.hasHint || p.w.plan.config.detectsDown
	}
	if p.w.plan.config.detectsDown {
		p.node.PeerDown(peer)
	}
}

// Fail terminates the process after its log has failed. Every group stops sending first.
func (p *process) Fail(err error) {
	if p.failed != nil {
		return
	}
	p.failed = err
	p.node.Failed.Store(true)
	if errors.Is(err, replica.ErrLogLost) || p.h.isBehindAfterRollback() { // the log may be fenced now, even if the process crashes before it exits
		p.h.markDegraded()
	}
	p.w.stats.reached.add(retiredWhileRunning, isFenced(err))
	p.h.note("process failed")
	p.w.trace.say("n%d failed: %v", p.h.id, err)
	for _, g := range p.groups {
		if !g.isAbsent {
			g.drive.Fail(err)
		}
	}
	p.after(p.w.between(0, 20*time.Millisecond), p.exit)
}

// Maintain runs work on the log writer between two writes.
func (p *process) Maintain(work func()) {
	if p.isInRejoin { // a rejoin calls Maintain only to fence the log
		p.w.stats.reached.add(retiredBySuccessor, true)
		p.checkRetirement("it was replaced")
	}
	p.writer.queueMaintenance(work)
}

// MaintainNextTick is like Maintain, but waits for a tick.
func (p *process) MaintainNextTick(work func()) {
	p.after(p.tickPeriod(), func() { p.writer.queueMaintenance(work) })
}

// RunOnLogWriter runs work immediately, because a starting group has nothing in the Ready channel.
func (p *process) RunOnLogWriter(work func() error) error {
	for _, g := range p.groups {
		if p.node.WAL().Group(g.id).Corruption() != nil {
			p.h.repairing = append(p.h.repairing, g.id)
		}
	}
	if p.mayCrashAt(crashInLogUpdate) {
		p.h.crashStart = 1 + p.w.rng.disk.IntN(6)
		p.h.dying(func() { _ = work() })
		p.Fail(errDied)
		return errDied
	}
	return p.failWithLog(work())
}

// failWithLog terminates the process if its log has failed.
func (p *process) failWithLog(err error) error {
	if p.node.WAL().Err() != nil {
		p.Fail(err)
	}
	return err
}

// Append appends an update at once.
func (p *process) Append(u wal.Update) error {
	p.checkMayStore()
	if err := p.node.WAL().Append([]wal.Update{u}, true); err != nil {
		return p.failWithLog(err)
	}
	p.h.promise([]wal.Update{u})
	return nil
}

// Read reads the log for a peer.
func (p *process) Read(work func()) { work() }

// Random returns a random number.
func (p *process) Random() uint64 { return p.w.rng.process.Uint64() }

// Emit records a node event.
func (p *process) Emit(e drive.Notification) { p.h.note(e.Kind) }

// CatalogChanged does nothing, because the simulation creates no groups at runtime.
func (p *process) CatalogChanged(*apply.Catalog) {}

// Members returns the replicas of the other members in all groups.
func (p *process) Members() []uint64 { return slices.Clone(p.members) }

// Yield does nothing: clients are scheduled by their own events.
func (p *process) Yield() {}

// Each calls visit for every group.
func (p *process) Each(visit func(*drive.Group)) {
	for _, g := range p.groups {
		if !g.isAbsent {
			visit(g.drive.Group)
		}
	}
}

// exit terminates a process that cannot continue; a supervisor restarts it.
func (p *process) exit() {
	p.h.note("exit")
	p.die()
	p.h.disk.Kill()
	p.h.start(p.w.between(100*time.Millisecond, 2*time.Second))
}

// die stops everything that the process does. Its clients see their connections break.
func (p *process) die() {
	p.dead = true
	p.h.proc = nil
	p.stopCoroutines()
	p.w.net.disconnect(p.id)
	p.w.oracle.processDied(p)
}

// close simulates the end of Node.Close: it flushes the Ready channel, and then the deferred commit indexes. No more responses
// are sent.
func (p *process) close() {
	p.writer.drain()
	if err := p.node.WAL().Close(); err != nil {
		p.w.trace.say("n%d closes: %v", p.h.id, err)
	}
}

// interrupt advances an in-flight append to a random point before the process dies.
func (p *process) interrupt() {
	if p.writer.startedAt < 0 {
		return
	}
	switch p.w.rng.disk.IntN(4) {
	case 0:
		p.h.note("dies before the write")
	case 1:
		p.h.note("dies after the sync")
		p.writer.attempt()
	case 2:
		p.h.note("dies before the sync")
		remove := p.h.disk.Inject(crashfs.Fault{Ops: crashfs.OpAnySync, Times: -1, Do: crashfs.Effect{Err: errDied}})
		p.writer.attempt()
		remove()
	default:
		p.h.crashStart = 1 + p.w.rng.disk.IntN(4)
		p.h.note("dies within the write", uint64(p.h.crashStart))
		p.h.dying(p.writer.attempt)
		p.h.crashStart = 0
	}
}

// probeFreeSpace replaces the log's timer that probes a full disk once a second. A log without goroutines
// has no timer, so an empty append does the probing.
func (p *process) probeFreeSpace() {
	if p.node.WAL().Full() && p.w.now-p.probedAt >= int64(time.Second) {
		p.probedAt = p.w.now
		if err := p.node.WAL().Append(nil, false); err != nil {
			p.w.trace.say("n%d probes for free space: %v", p.h.id, err)
		}
	}
}

func (p *process) group(id uint64) *group { return p.groups[id-1] }

// Group returns the drive.Group with the given ID. It returns nil for a shard that the process does not run.
func (p *process) Group(id uint64) *drive.Group {
	if g := p.group(id); !g.isAbsent {
		return g.drive.Group
	}
	return nil
}

// logger writes the production code's log to the trace.
func (w *world) logger(node, group uint64) *slog.Logger {
	if w.trace.out == nil {
		return slog.New(slog.DiscardHandler)
	}
	drop := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	out := writerFunc(func(b []byte) (int, error) {
		w.trace.say("n%d g%d log %s", node, group, b[:len(b)-1])
		return len(b), nil
	})
	return slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{ReplaceAttr: drop}))
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// randReader reads bytes from a seeded source.
type randReader struct{ r *rand.Rand }

func (r randReader) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(r.r.Uint32())
	}
	return len(b), nil
}

var _ io.Reader = randReader{}
