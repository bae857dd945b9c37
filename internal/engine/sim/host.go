package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/crashfs"
)

// host is a member: a machine with a clock, a place in the network and a data directory. Its process may die, and its directory
// may be replaced; the host stays.
type host struct {
	w  *world
	id uint64 // the number of the member
	*directory
	proc  *process // nil while none runs
	boots uint64   // counts processes

	// The clock: local = localBase + (now - since) * rate.
	localBase, since int64
	rate             float64
	jumped           int64
	missed           int64 // by the monotonic clock, while the machine was suspended
	suspended        bool
	stoodAt          int64 // what the monotonic clock shows while suspended

	pausedUntil  int64        // nothing happens on this host before this time
	stalledUntil int64        // its disk answers nothing before this time
	broken       lasting      // for good
	permanent    bool         // broken for good: it does not start again by itself
	starts       int64        // when a start is due; -1 = none is
	crashStart   int          // the next start crashes at this operation of the disk; 0 = not
	deaths       []death      // of the present process and the next ones
	disarm       []func()     // end the faults of the disk
	misreads     []func()     // end the faults that flip what is read
	own          *crashfs.Mem // while foreign: its own disk
	release      release
	promises     []promises // by group
	foreign      bool       // the disk is that of another cluster's node
	lost         bool       // it never starts again

	away         *directory    // the directory that was unmounted and may return; nil = none
	hasLostLog   bool          // a log that the cluster may count on was wiped, unmounted or retired
	faultTrigger *faultTrigger // nil = the next replica rejoins undisturbed
	followed     [][]int64     // by group and member: when a replica here last followed that member

	isLeaving        bool       // the operator removes it once it is decommissioned
	resizeRun        *changeRun // adds it to a sharded cluster, or removes it
	dropsGossipUntil int64      // it receives no gossip before this time
}

func newHost(w *world, id uint64) *host {
	c := &w.plan.config
	h := &host{w: w, id: id, rate: 1, starts: -1, promises: make([]promises, c.groups+1)}
	for range c.groups + 1 {
		h.followed = append(h.followed, make([]int64, c.replicas+c.spares+1))
	}
	h.mount(h.newDirectory())
	if c.upgraded && h.isFirst() {
		updates := w.initialStates(firstIndex-1, w.voters()...)
		h.createLog(h.directory, h.cluster(), updates...)
		h.promise(updates)
		h.isLegacy = true
	}
	return h
}

// mayWeaken reports whether every group has an intact quorum without this host. Beyond that the product
// guarantees nothing.
func (h *host) mayWeaken() bool {
	return h.w.holds(func(other *host, group uint64) bool {
		return other != h && other.counts(group)
	})
}

// watch writes the operations of the disk into the readable trace.
func (h *host) watch() {
	if h.w.trace.out == nil {
		return
	}
	h.disk.Inject(crashfs.Fault{Ops: changing, Times: -1, Do: crashfs.Effect{Hook: func(op crashfs.Op) {
		h.w.trace.say("n%d disk %v", h.id, &op)
	}}})
}

// local is what the host's clock shows.
func (h *host) local() int64 {
	return h.localBase + int64(float64(h.w.now-h.since)*h.rate)
}

// mono is local without the jumps, and without the time for which the machine was suspended.
func (h *host) mono() int64 { return h.local() - h.jumped - h.missed }

// epoch is the start of every run, as a correct wall clock shows it. It is in December 2026, because replicas derive terms from the
// time only after the start of that year.
const epoch = int64(57 * 365 * 24 * time.Hour)

// readClocks is machineClocks of node/clock.go.
func (h *host) readClocks() clocks.Reading {
	return clocks.Reading{Wall: epoch + h.local(), Mono: h.mono()}
}

// pause has nothing happen on the host for a while. If the whole machine is suspended, its monotonic clock
// stands still.
func (h *host) pause(d time.Duration, suspended bool) {
	h.pausedUntil = max(h.pausedUntil, h.w.now+int64(d))
	if suspended && !h.suspended {
		h.suspended, h.stoodAt = true, h.mono()
	}
	h.w.at(h.pausedUntil, h.wake)
}

// wake adjusts the monotonic clock at the end of a pause.
func (h *host) wake() {
	if h.suspended && h.pausedUntil <= h.w.now {
		h.missed += h.mono() - h.stoodAt // the rate may have changed meanwhile
		h.suspended = false
	}
}

// setClock changes the clock's rate and moves it by jump.
func (h *host) setClock(rate float64, jump time.Duration) {
	h.localBase, h.since, h.rate = h.local()+int64(jump), h.w.now, rate
	h.jumped += int64(jump)
}

func (h *host) note(what string, values ...uint64) { h.w.trace.note(what, h.id, 0, values...) }

// start schedules the start of a process; the earliest start counts.
func (h *host) start(after time.Duration) {
	at := h.w.now + int64(after)
	if h.proc != nil || h.lost || h.starts >= 0 && h.starts <= at {
		return
	}
	h.starts = at
	h.w.at(at, func() {
		if h.starts != at {
			return
		}
		h.starts = -1
		switch {
		case h.proc != nil || h.permanent || h.lost:
		case h.mustStayDown():
			h.start(50 * time.Millisecond)
		default:
			h.boot()
		}
	})
}

// boot starts a process on what the disk holds. A start that fails is tried again.
func (h *host) boot() {
	h.boots++
	h.note("start", h.boots, h.replicaID)
	for _, remove := range h.misreads {
		remove() // a log that misreads its newest bytes must take them for a torn write
	}
	h.misreads = nil
	p := newProcess(h)
	opened := false
	crashed := h.dying(func() { opened = p.open() })
	p.dead = crashed || !opened
	switch {
	case crashed:
		h.note("crash during start")
		h.lose(h.w.rng.disk.IntN(2) == 0)
		h.start(h.w.between(10*time.Millisecond, time.Second))
	case !opened:
		h.disk.Kill()
		if h.foreign {
			h.putBack()
		}
		h.start(h.w.between(500*time.Millisecond, 2*time.Second))
	default:
		h.proc = p
		p.run()
	}
}

// death is the end of a process within one of its first appends.
type death struct {
	appends int  // that succeed first
	several bool // only appends of several groups count, so that one frame may be torn and another whole
	away    time.Duration
	power   bool
}

// dieAgain has each of the next processes die within one of its first appends, so that a torn write
// follows what recovery has left.
func (h *host) dieAgain(r *rand.Rand, times int) {
	for range times {
		h.deaths = append(h.deaths, death{appends: r.IntN(choose(r, 1, 4, 16)),
			several: h.w.plan.config.groups > 1 && r.IntN(2) == 0,
			away:    time.Duration(r.Int64N(int64(100 * time.Millisecond))), power: r.IntN(3) > 0})
	}
}

// dies ends the process if this is the append within which it is to die.
func (h *host) dies(a *writer) bool {
	if len(h.deaths) == 0 {
		return false
	}
	d := &h.deaths[0]
	if d.several && len(a.updates) < 2 {
		return false
	}
	if d.appends--; d.appends >= 0 {
		return false
	}
	h.deaths = h.deaths[1:]
	h.crash(d.power)
	h.start(d.away)
	return true
}

// errDied is what every operation of the disk returns once the process has died. So whatever the code
// still tries has no effect.
var errDied = errors.New("sim: the process has died")

// dying runs work, lets the process die at disk operation number crashStart, and reports whether it
// died.
func (h *host) dying(work func()) (died bool) {
	if h.crashStart > 0 {
		remove := h.disk.Inject(crashfs.Fault{Nth: h.crashStart, Times: -1, Ops: changing,
			Do: crashfs.Effect{Err: errDied, Hook: func(crashfs.Op) { died = true }}})
		defer remove()
		h.crashStart = 0
	}
	work()
	return died
}

// changing is the set of operations that change the disk, which are those that matter to a crash.
const changing = crashfs.OpWrite | crashfs.OpTruncate | crashfs.OpPreallocate | crashfs.OpCreate | crashfs.OpRemove |
	crashfs.OpRename | crashfs.OpAnySync

// crash ends the process. A kill leaves everything that was written; a power cut leaves only what a real
// disk might keep. An append under way may be not started, partly done, or done and not answered.
func (h *host) crash(power bool) {
	p := h.proc
	if p == nil {
		return
	}
	h.note("crash", boolWord(power))
	h.w.stats.reached.add(crashInJoint, slices.ContainsFunc(p.groups, func(g *group) bool {
		return g.core() != nil && isJoint(g.core().Members())
	}))
	p.interrupt()
	p.die()
	h.lose(power)
}

// stop shuts the process down cleanly (Node.Close). With crashStart set the machine loses power
// meanwhile.
func (h *host) stop() {
	p := h.proc
	if p == nil || p.failed != nil {
		return
	}
	h.note("stop")
	p.die()
	if h.dying(p.close) {
		h.note("power lost during the stop")
		h.lose(true)
		return
	}
	if n := h.disk.OpenHandles(); n != 0 && p.node.WAL().Err() == nil {
		h.w.violated("order", "node %d has %d files open after it stopped", h.id, n)
	}
	h.disk.Kill()
}

// handOver has every group of the node that leads look for another leader (Node.Drain).
func (h *host) handOver() {
	if h.proc == nil {
		return
	}
	for _, g := range h.proc.groups {
		if g.leads() {
			g.note("hand over")
			g.drive.Do(func(r *replica.Replica) { r.HandOver() })
		}
	}
}

// lose brings the disk into the state after a kill or a power cut.
func (h *host) lose(power bool) {
	if !power {
		h.disk.Kill()
		return
	}
	h.disk = h.disk.Crash(h.w.rng.disk.Uint64())
	h.files.FS = h.disk
	h.watch()
}

func boolWord(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}
