package metrics

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/node"
)

// SlowWrites logs slow writes: at most one a second, with the number of those that it skipped. It logs nothing that
// clients have sent.
type SlowWrites struct {
	logger  *slog.Logger
	limit   time.Duration // 0 = none is logged
	begun   time.Time     // the wall clock may be set back, so time counts from here
	last    atomic.Int64  // when a line was logged last; 0 = never
	skipped atomic.Int64  // slow writes since then
}

const slowWritePeriod = time.Second

// NewSlowWrites logs writes that take limit or longer; 0 = none.
func NewSlowWrites(logger *slog.Logger, limit time.Duration) *SlowWrites {
	return &SlowWrites{logger: logger, limit: limit, begun: time.Now()}
}

// logLed logs a write that this node led, with the time of each stage, if it was slow.
func (s *SlowWrites) logLed(t *node.WriteTimes) {
	if took := t.Total(); s.shouldLog(took) {
		s.logger.Warn("slow write", "group", t.Group, "index", t.Index, "took", took, "queue", t.Queue, "log", t.Log,
			"replicate", t.Replicate, "apply", t.Apply, "not_logged", s.skipped.Swap(0))
	}
}

// LogForwarded logs a write that this node forwarded, if it was slow. The leader logs its stages, unless the time was
// spent waiting for a leader.
func (s *SlowWrites) LogForwarded(group, leader uint64, took time.Duration, err error) {
	if s.shouldLog(took) {
		s.logger.Warn("slow write", "group", group, "leader", leader, "took", took, "outcome", outcomeLabels()[node.OutcomeOf(err)],
			"not_logged", s.skipped.Swap(0))
	}
}

// IsSlow reports whether a write that took so long is slow.
func (s *SlowWrites) IsSlow(took time.Duration) bool { return s.limit > 0 && took >= s.limit }

// shouldLog reports whether a write is slow, and may be logged now.
func (s *SlowWrites) shouldLog(took time.Duration) bool {
	if !s.IsSlow(took) {
		return false
	}
	now, last := int64(time.Since(s.begun))+1, s.last.Load()
	if (last == 0 || now-last >= int64(slowWritePeriod)) && s.last.CompareAndSwap(last, now) {
		return true
	}
	s.skipped.Add(1)
	return false
}
