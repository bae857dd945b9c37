package sim

import (
	"io"
	"iter"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// In some runs snapshots block the state machine. The apply stage then runs as a coroutine, which is suspended inside Snapshot
// while virtual time advances.

// coroutine is an apply stage that can be suspended.
type coroutine struct {
	next    func() (time.Duration, bool)
	stop    func()
	suspend func(time.Duration) bool
}

// startCoroutine runs the apply stage's queued tasks in a coroutine.
func (g *group) startCoroutine() {
	s := &coroutine{}
	s.next, s.stop = iter.Pull(func(yield func(time.Duration) bool) {
		s.suspend = yield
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
	if d, isSuspended := g.coroutine.next(); isSuspended {
		g.p.after(d, g.resume)
		return
	}
	g.coroutine = nil
	if len(g.tasks) > 0 {
		g.applySoon()
	}
}

// stopCoroutines stops the membership changes and apply stages of a crashed process.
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

// Capture makes the write of a live view, during which nothing is applied, take virtual time.
func (s *checkedStage) Capture(reserve contract.Reserve) contract.View {
	view := s.State.Capture(reserve)
	if write := view.Write; view.Kind == contract.Live {
		view.Write = func(w io.Writer) error {
			if isResumed := s.g.pauseForSnapshot(); !isResumed {
				return drive.ErrClosed
			}
			return write(w)
		}
	}
	return view
}

// pauseForSnapshot suspends the apply stage if it is a coroutine. It reports false after a crash.
func (g *group) pauseForSnapshot() (isResumed bool) {
	if g.coroutine == nil {
		return true
	}
	g.checkBlockingSnapshot()
	ended := g.noteBlockingSnapshot()
	defer ended()
	return g.coroutine.suspend(g.w.plan.config.snapshotTime)
}

// SendPermitMessage sends a message that coordinates blocking snapshots.
func (g *group) SendPermitMessage(to uint64, note drive.PermitMessage) {
	id, from := g.id, g.p.id
	g.w.net.carry(g.p, to, laneUrgent, func(q *process) {
		other := q.group(id)
		g.w.trace.say("n%d g%d <- n%d %+v", other.p.h.id, id, from, note)
		if other.leads() && note.Term == other.drive.Term.Load() {
			other.notePermitRenewal(from)
		}
		other.drive.HandlePermitMessage(from, note)
	})
}
