package node

import (
	"bytes"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// traceCommands wraps done, the callback for an entry that this node has proposed, so that it also
// records the commit and apply spans of the sampled writes.
func (o *stateObserver) traceCommands(e *pb.Entry, done func(int, []byte, error)) func(int, []byte, error) {
	commands, _ := replica.Unpack(e.GetData()) // ApplyEntry reports a malformed entry
	finished := &o.group.traces.finished
	o.linker.LinkEffects(trace.SpanContext{})

	return func(i int, response []byte, rejection error) {
		// done finishes the command's call. Another stage may fail a different call at the same moment, hence the comparison.
		command, _ := commands.Next()
		finished.Store(nil)
		done(i, response, rejection)
		var cause trace.SpanContext
		if call := finished.Load(); call != nil && rejection == nil && bytes.Equal(call.command, command.Data) {
			cause = o.group.recordSpans(call, e)
		}
		o.linker.LinkEffects(cause)
	}
}

// recordSpans records the stages of an applied write, and returns the context of its apply span.
func (g *Group) recordSpans(call *tracedCall, e *pb.Entry) trace.SpanContext {
	index := attribute.Int64("connect.index", int64(e.GetIndex()))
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
