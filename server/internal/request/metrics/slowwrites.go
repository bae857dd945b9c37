package metrics

import (
	"log/slog"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/node"
)

// SlowWrites logs at most one slow write per second, with a count of those skipped. It never logs client data.
// Traced writes have a separate limit, because at a low sampling rate the others would nearly always displace them.
type SlowWrites struct {
	logger     *slog.Logger
	limit      time.Duration // 0 disables logging
	start      time.Time     // base for monotonic timestamps
	last       atomic.Int64  // time of the last log line relative to start, or 0
	lastTraced atomic.Int64  // like last, for traced writes
	skipped    atomic.Int64  // slow writes since the last line
}

const slowWritePeriod = time.Second

// NewSlowWrites returns a logger for writes that take at least limit. A limit of 0 disables it.
func NewSlowWrites(logger *slog.Logger, limit time.Duration) *SlowWrites {
	return &SlowWrites{logger: logger, limit: limit, start: time.Now()}
}

// logStages logs a slow write on the leader, with the duration of each stage.
func (s *SlowWrites) logStages(t *node.WriteTimes, id trace.TraceID) {
	if took := t.Total(); s.shouldLog(took, id) {
		s.loggerFor(id).Warn("slow write", "group", t.Group, "index", t.Index, "took", took, "queue", t.Queue, "log", t.Log,
			"replicate", t.Replicate, "apply", t.Apply, "not_logged", s.skipped.Swap(0))
	}
}

// LogForwarded logs a write that this node forwarded, if it was slow. The leader logs its stages, unless the time was
// spent waiting for a leader.
func (s *SlowWrites) LogForwarded(group, leader uint64, took time.Duration, err error, id trace.TraceID) {
	if s.shouldLog(took, id) {
		s.loggerFor(id).Warn("slow write", "group", group, "leader", leader, "took", took, "outcome", outcomeLabels()[node.OutcomeOf(err)],
			"not_logged", s.skipped.Swap(0))
	}
}

// IsSlow reports whether a duration reaches the slow write threshold.
func (s *SlowWrites) IsSlow(took time.Duration) bool { return s.limit > 0 && took >= s.limit }

func (s *SlowWrites) loggerFor(id trace.TraceID) *slog.Logger {
	if !id.IsValid() {
		return s.logger
	}
	return s.logger.With("trace_id", id.String())
}

func (s *SlowWrites) shouldLog(took time.Duration, id trace.TraceID) bool {
	if !s.IsSlow(took) {
		return false
	}
	logged := &s.last
	if id.IsValid() {
		logged = &s.lastTraced
	}
	now, last := int64(time.Since(s.start))+1, logged.Load()
	if (last == 0 || now-last >= int64(slowWritePeriod)) && logged.CompareAndSwap(last, now) {
		return true
	}
	s.skipped.Add(1)
	return false
}
