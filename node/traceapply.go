package node

import (
	"bytes"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/system/spans"
)

// tracedState records the commit and apply spans of the sampled writes that this node has proposed.
type tracedState struct {
	drive.ReplicatedState
	group   *Group
	machine spans.Linker
}

func (s tracedState) ApplyEntry(e *pb.Entry, members *pb.ConfState, done func(int, []byte, error)) error {
	if done == nil { // another node has proposed the entry
		return s.ReplicatedState.ApplyEntry(e, members, nil)
	}
	commands, _ := replica.Unpack(e.GetData()) // ApplyEntry reports a malformed entry
	finished := &s.group.traces.finished
	s.machine.LinkEffects(trace.SpanContext{})
	return s.ReplicatedState.ApplyEntry(e, members, func(i int, response []byte, rejection error) {
		// done finishes the command's call. Another stage may fail a different call at the same moment, hence the comparison.
		command, _ := commands.Next()
		finished.Store(nil)
		done(i, response, rejection)
		var cause trace.SpanContext
		if call := finished.Load(); call != nil && rejection == nil && bytes.Equal(call.command, command.Data) {
			cause = s.recordSpans(call, e)
		}
		s.machine.LinkEffects(cause)
	})
}

// recordSpans records the stages of an applied write, and returns the context of its apply span.
func (s tracedState) recordSpans(call *tracedCall, e *pb.Entry) trace.SpanContext {
	g, index := s.group, attribute.Int64("connect.index", int64(e.GetIndex()))
	commit, committed := g.startSpan(call, "commit", call.arrived, index), call.finished
	if w := g.timer.setTraceID(e, call.parent.TraceID()); w.committed != 0 {
		// The timer is monotonic. Convert relative to a recent time, because the wall clock may have been set since the node opened.
		timeOf := func(t int64) time.Time { return call.arrived.Add(time.Duration(t-1) - call.arrived.Sub(g.timer.begun)) }
		commit.AddEvent("proposed", trace.WithTimestamp(timeOf(w.packed)))
		commit.AddEvent("fsynced", trace.WithTimestamp(timeOf(w.logged)))
		committed = timeOf(w.committed)
	}
	commit.End(trace.WithTimestamp(committed))
	apply := g.startSpan(call, "apply", committed, index)
	apply.End(trace.WithTimestamp(call.finished))
	return apply.SpanContext()
}

// setTraceID marks the write that contains an entry as traced, and returns it. The result is zero if that write is not timed.
func (t *writeTimer) setTraceID(e *pb.Entry, id trace.TraceID) timedWrite {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.mu.writes) == 0 || t.mu.writes[0].term != e.GetTerm() { // the writes of earlier entries have been removed
		return timedWrite{}
	}
	t.mu.writes[0].traceID = id
	return t.mu.writes[0]
}
