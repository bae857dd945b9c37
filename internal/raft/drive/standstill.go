package drive

import (
	"slices"
	"sync/atomic"
	"time"
)

// standstill is what the apply stage and the event loop of a group share about snapshots of a state machine that cannot be
// frozen: nothing is applied while it writes one, so the members do that one after the other. The apply stage says that a
// snapshot is due, the event loop finds out when it may be written (see cutting.go), and the apply stage writes it then.
type standstill struct {
	phase atomic.Uint32 // one of the following
	// budgets is how often what may lie between two snapshots was applied since the last one.
	budgets     atomic.Int64
	requested   atomic.Bool   // an operator, or a peer without a log, waits for the snapshot
	unpermitted atomic.Bool   // it is written without a permit
	newest      atomic.Uint64 // the index of the last one that was written, in this life; 0 = none was
	// duration is how long nothing is applied meanwhile, in ns: as measured here, else as another member has told; 0 = not known.
	duration atomic.Int64
	measured atomic.Bool
	total    atomic.Int64 // of all standstills of this life, in ns
	took     atomic.Int64 // for the newest snapshot, until it was durable, in ns
}

// The phases of a snapshot that has to stop the state machine.
const (
	phaseIdle       uint32 = iota
	phaseDue               // it is due
	phaseDraining          // there is a permit, and the stage still answers what has come
	phaseStarting          // it may begin; the apply stage has not come to that
	phaseWriting           // the state machine writes
	phaseCatchingUp        // it has written, and what was committed meanwhile is being applied
)

// Standstills is how long a group was at a standstill because its state machine wrote snapshots.
type Standstills struct {
	Total time.Duration // since the node has started
	Took  time.Duration // the newest snapshot in all, until it was on disk; 0 = none was written in this life
}

// Standstills returns the figures of the snapshots that this life of the node has written.
func (g *Group) Standstills() Standstills {
	return Standstills{time.Duration(g.standstill.total.Load()), time.Duration(g.standstill.took.Load())}
}

// StandstillFor returns for how long the state machine has been writing a snapshot, or catching up after one, so that this node
// answers no read from its own state; 0 = it does. A standstill that is known to be short does not count. The time begins a moment
// before the state machine writes, so that reads go elsewhere in time.
func (g *Group) StandstillFor() time.Duration {
	s := &g.standstill
	switch s.phase.Load() {
	case phaseDraining, phaseStarting:
		return 1
	case phaseWriting:
		if stands := time.Duration(g.Applier.busyFor()) * g.Node.Tick; !g.isShort() || stands >= g.Node.shortStandstill() {
			return max(stands, 1)
		}
	case phaseCatchingUp:
		return time.Duration(s.duration.Load())
	}
	return 0
}

// WritesWithoutPermit reports whether the state machine writes a snapshot without a permit: it could not be put off any longer, or
// needs none because it is quick or no other member would serve meanwhile.
func (g *Group) WritesWithoutPermit() bool { return g.standstill.unpermitted.Load() }

// shortStandstill is how long the service may stand still: handing a leadership over may take as long.
func (o *Options) shortStandstill() time.Duration { return o.ElectionTimeout() / 4 }

// isShort reports whether the last standstill was so short that no turns are taken.
func (g *Group) isShort() bool {
	lasts := time.Duration(g.standstill.duration.Load())
	return lasts != 0 && lasts < g.Node.shortStandstill()
}

// mayStandStill reports whether the state machine may write a snapshot now, and nothing be applied meanwhile. If not it notes
// that one is due.
func (a *Applier) mayStandStill(called bool) bool {
	g, s := a.group, &a.group.standstill
	if s.phase.CompareAndSwap(phaseStarting, phaseWriting) {
		return true
	}
	alone := slices.Equal(AllIDs(a.Membership().State), []uint64{g.Node.ID()})
	switch phase := s.phase.Load(); {
	case phase == phaseCatchingUp:
		return false // the event loop has the stage look again
	case alone || g.isShort():
		s.unpermitted.Store(true)
		s.phase.Store(phaseWriting)
		return true
	}
	o := &g.Node.Options
	s.budgets.Store(max(int64(a.entriesSince/max(1, o.SnapshotEntries)), a.bytesSince/max(1, o.SnapshotBytes)))
	s.requested.Store(called)
	if s.phase.CompareAndSwap(phaseIdle, phaseDue) {
		g.Wake(g.Node.ID())
	}
	return false
}

// cancel notes that no snapshot is due any more: one of the leader has come meanwhile.
func (s *standstill) cancel() {
	for _, phase := range []uint32{phaseDue, phaseDraining, phaseStarting} {
		s.phase.CompareAndSwap(phase, phaseIdle)
	}
}

// endStandstill notes that the state machine has written a snapshot, and for how long nothing was applied.
func (a *Applier) endStandstill(stood time.Duration) {
	g, s := a.group, &a.group.standstill
	// The clock counts the time for which the machine was suspended, and ticks do not.
	lasts := min(stood, time.Duration(a.busyFor()+1)*g.Node.Tick)
	s.duration.Store(max(1, int64(lasts)))
	s.measured.Store(true)
	s.newest.Store(a.Applied())
	s.unpermitted.Store(false)
	if g.isShort() {
		s.phase.Store(phaseIdle)
		return
	}
	s.phase.Store(phaseCatchingUp)
	g.Wake(g.Node.ID())
}
