package binaryapi

import (
	"context"

	"go.opentelemetry.io/otel/trace"
)

// startSpan starts the span of a command, unless tracing is off or the client has decided not to sample it. Even a span that the
// sampler drops costs several allocations.
func (c *connection) startSpan(call *pendingCall) {
	switch {
	case c.backend.Tracer == nil:
	case !c.caller.IsValid():
		_, call.span = c.backend.StartSpan(context.Background(), call.group, call.Spec)
	case c.caller.IsSampled():
		_, call.span = c.backend.StartSpan(trace.ContextWithSpanContext(context.Background(), c.caller), call.group, call.Spec)
	}
}
