package wire

import (
	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/internal/system/spans"
)

// tracePrefix starts the payload of a trace frame, which carries the span context of the next request on the connection. A trace
// frame has the form of a probe with ID 0, but gets no reply.
const tracePrefix = "trace"

func appendTraceFrame(dst []byte, c trace.SpanContext) []byte {
	var buffer [64]byte
	payload := spans.AppendContext(append(buffer[:0], tracePrefix...), c)
	return AppendFrame(dst, Frame{Kind: Read, Request: Probe(0).Request, Payload: payload})
}

// AppendRequest is like AppendFrame, but puts a trace frame before a request that has a span.
func AppendRequest(dst []byte, f *Frame) []byte {
	if f.Span != nil {
		dst = appendTraceFrame(dst, (*f.Span).SpanContext())
	}
	return AppendFrame(dst, *f)
}

// IsTrace reports whether f is a trace frame.
func (f *Frame) IsTrace() bool { return f.isProbe(tracePrefix) }

// SpanContext returns the content of a trace frame.
func (f *Frame) SpanContext() trace.SpanContext {
	return spans.ParseContext(f.Payload[len(tracePrefix):])
}
