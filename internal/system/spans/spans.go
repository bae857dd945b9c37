// Package spans has the OpenTelemetry helpers that clients, servers and nodes share. It uses only the API, never the SDK.
package spans

import (
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

// Scope is the instrumentation scope of Connect's spans.
const Scope = "github.com/connectraft/connect"

// StateBytesMax limits a tracestate. A longer one is dropped, and the trace continues without it.
const StateBytesMax = 512

// These variables connect packages server and tracing, which do not import each other. Like OpenTelemetry's error handler and
// propagator, they apply to the whole process.
var (
	// Logger, if set, is the logger of an open server. It receives the errors of the SDK.
	Logger atomic.Pointer[slog.Logger]
	// IgnoreTraceparent is set if OTEL_PROPAGATORS excludes tracecontext.
	IgnoreTraceparent atomic.Bool
)

// Location returns the attributes that identify the node and the group of a span.
func Location(node, group uint64) []attribute.KeyValue {
	return []attribute.KeyValue{attribute.Int64("connect.node", int64(node)), attribute.Int64("connect.group", int64(group))}
}

// End ends a span, and marks it as failed if err is not nil. It ignores a span that is nil or not recording.
//
// The text of err may quote a command's arguments, so the span records only the first of kinds that err matches.
func End(span trace.Span, err error, kinds ...error) {
	if span == nil || !span.IsRecording() {
		return
	}
	if err != nil {
		description := "the request failed"
		if i := slices.IndexFunc(kinds, func(kind error) bool { return errors.Is(err, kind) }); i >= 0 {
			description = kinds[i].Error()
		}
		span.SetStatus(codes.Error, description)
	}
	span.End()
}

// AppendContext appends a span context in the format of the client and peer protocols:
//
//	trace ID (16 bytes) │ span ID (8 bytes) │ u8 flags │ tracestate
func AppendContext(dst []byte, c trace.SpanContext) []byte {
	traceID, spanID := c.TraceID(), c.SpanID()
	dst = append(dst, traceID[:]...)
	dst = append(dst, spanID[:]...)
	dst = append(dst, byte(c.TraceFlags()))
	if state := c.TraceState().String(); len(state) <= StateBytesMax {
		dst = append(dst, state...)
	}
	return dst
}

// ParseContext is the inverse of AppendContext. The result is not valid if src is malformed.
func ParseContext(src []byte) trace.SpanContext {
	const spanAt, flagsAt, stateAt = 16, 24, 25
	if len(src) < stateAt {
		return trace.SpanContext{}
	}
	c := trace.SpanContextConfig{TraceID: trace.TraceID(src), SpanID: trace.SpanID(src[spanAt:]),
		TraceFlags: trace.TraceFlags(src[flagsAt]), Remote: true}
	if state := src[stateAt:]; len(state) <= StateBytesMax {
		c.TraceState, _ = trace.ParseTraceState(string(state)) // a malformed state is dropped
	}
	return trace.NewSpanContext(c)
}

// Linker is implemented by the state machines of package server, which alone can turn tracing on.
type Linker interface {
	// LinkEffects attributes the effects that were added since its last call to cause, which is zero if they are not traced.
	LinkEffects(cause trace.SpanContext)
}
