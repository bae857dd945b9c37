package sim

import (
	"io"
	"iter"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
)

// In some runs the state machine cannot be frozen, and takes a while to write a snapshot. The apply
// stage is then a coroutine, which is suspended inside Snapshot while virtual time goes on.

// coroutine is an apply stage that can be suspended.
type coroutine struct {
	next    func() (time.Duration, bool)
	stop    func()
	suspend func(time.Duration) bool
}

// startCoroutine runs the tasks that wait for the apply stage in a coroutine.
func (g *group) startCoroutine() {
	s := &coroutine{}
	s.next, s.stop = iter.Pull(func(rest func(time.Duration) bool) {
		s.suspend = rest
		g.drain()
	})
	g.coroutine = s
	g.resume()
}

// resume runs the apply stage until it is suspended again or has finished.
func (g *group) resume() {
	if g.p.h.broken == lastingHang {
		return
	}
	if d, rests := g.coroutine.next(); rests {
		g.p.after(d, g.resume)
		return
	}
	g.coroutine = nil
	if len(g.tasks) > 0 {
		g.applySoon()
	}
}

// stopCoroutines ends the apply stages of a process that has died.
func (p *process) stopCoroutines() {
	for _, run := range p.changeRuns {
		run.stop()
	}
	for _, g := range p.groups {
		if g.coroutine != nil {
			g.coroutine.stop()
			g.coroutine = nil
		}
	}
}

// Snapshot writes a snapshot, during which nothing is applied.
func (s *watchedStage) Snapshot(w io.Writer) error {
	if s.g.coroutine != nil {
		s.g.checkStandstill()
		ended := s.g.noteStandstill()
		goesOn := s.g.coroutine.suspend(s.g.w.plan.config.snapshotTime)
		ended()
		if !goesOn {
			return drive.ErrClosed
		}
	}
	return s.State.Snapshot(w)
}

// SendPermitMessage sends a notice about a snapshot during which a member applies nothing.
func (g *group) SendPermitMessage(to uint64, note drive.PermitMessage) {
	id, from := g.id, g.p.id
	g.w.net.carry(g.p, to, laneUrgent, func(q *process) {
		other := q.group(id)
		g.w.trace.say("n%d g%d <- n%d %+v", other.p.h.id, id, from, note)
		if other.leads() && note.Term == other.drive.Term.Load() {
			other.hearStandstill(from)
		}
		other.drive.HandlePermitMessage(from, note)
	})
}
