package sim

import (
	"io"
	"iter"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
)

// In some runs the state machine cannot be frozen, and takes a while to write a snapshot. The apply stage is a coroutine then,
// which rests within the snapshot while virtual time goes on.

// standing is an apply stage that may rest.
type standing struct {
	next func() (time.Duration, bool)
	stop func()
	rest func(time.Duration) bool
}

// stand works off what waits for the apply stage, as a coroutine.
func (g *group) stand() {
	s := &standing{}
	s.next, s.stop = iter.Pull(func(rest func(time.Duration) bool) {
		s.rest = rest
		g.workOff()
	})
	g.stands = s
	g.goOn()
}

// goOn lets the apply stage work until it rests again.
func (g *group) goOn() {
	if g.p.h.broken == lastingHang {
		return
	}
	if d, rests := g.stands.next(); rests {
		g.p.after(d, g.goOn)
		return
	}
	g.stands = nil
	if len(g.tasks) > 0 {
		g.applySoon()
	}
}

// stopStanding ends the apply stage of a process that has died.
func (p *process) stopStanding() {
	for _, g := range p.groups {
		if g.stands != nil {
			g.stands.stop()
			g.stands = nil
		}
	}
}

// Snapshot writes a snapshot, during which nothing is applied.
func (s *watchedStage) Snapshot(w io.Writer) error {
	if s.g.stands != nil {
		s.g.checkStandstill()
		ended := s.g.noteStandstill()
		goesOn := s.g.stands.rest(s.g.w.plan.config.standstill)
		ended()
		if !goesOn {
			return drive.ErrClosed
		}
	}
	return s.Stage.Snapshot(w)
}

// TellCut sends a notice about a snapshot during which a member applies nothing.
func (g *group) TellCut(to uint64, note drive.CutNote) {
	id, from := g.id, g.p.id
	g.w.net.carry(g.p, to, laneUrgent, func(q *process) {
		other := q.group(id)
		g.w.trace.say("n%d g%d <- n%d %+v", other.p.h.id, id, from, note)
		if other.leads() && note.Term == other.drive.Term.Load() {
			other.hearStandstill(from)
		}
		other.drive.HearCut(from, note)
	})
}
