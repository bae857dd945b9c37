package server

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// slowWrites logs writes that take long: one in a second, with the number of those in between. Nothing of what clients send is
// logged.
type slowWrites struct {
	logger *slog.Logger
	limit  time.Duration // 0 = none is logged
	begun  time.Time     // the wall clock may be set back, so time counts from here
	last   atomic.Int64  // when a line was logged last; 0 = never
	untold atomic.Int64  // slow writes since
}

const slowWritePeriod = time.Second

// timed takes a write that this node has led, and says at which stage it was slow.
func (s *slowWrites) timed(t *node.WriteTimes) {
	if took := t.Total(); s.tells(took) {
		s.logger.Warn("slow write", "group", t.Group, "index", t.Index, "took", took, "queue", t.Queue, "log", t.Log,
			"replicate", t.Replicate, "apply", t.Apply, "not_logged", s.untold.Swap(0))
	}
}

// passed takes a write that this node has passed on. Its stages are in the log of the leader, unless there was none for a while.
func (s *slowWrites) passed(group, leader uint64, took time.Duration, err error) {
	if s.tells(took) {
		s.logger.Warn("slow write", "group", group, "leader", leader, "took", took, "outcome", outcomeWords()[node.OutcomeOf(err)],
			"not_logged", s.untold.Swap(0))
	}
}

func (s *slowWrites) isSlow(took time.Duration) bool { return s.limit > 0 && took >= s.limit }

// tells reports whether a write is slow, and may be logged now.
func (s *slowWrites) tells(took time.Duration) bool {
	if !s.isSlow(took) {
		return false
	}
	now, last := int64(time.Since(s.begun))+1, s.last.Load()
	if (last == 0 || now-last >= int64(slowWritePeriod)) && s.last.CompareAndSwap(last, now) {
		return true
	}
	s.untold.Add(1)
	return false
}

// observe counts one command of a group, and logs a write that took long if this node does not lead the group. spec is nil for a
// transaction.
func (s *Server) observe(g *node.Group, spec *commands.Spec, kind commands.Kind, err error, took time.Duration) {
	s.metrics.observe(spec, kind, err, took)
	if kind != commands.Write || !s.slow.isSlow(took) {
		return
	}
	if leader := g.Leader(); leader != s.config.Node.ID {
		s.slow.passed(g.ID(), leader, took, err)
	}
}
