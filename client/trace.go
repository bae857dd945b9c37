package client

import (
	"context"

	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/deadline"
	"github.com/connectraft/connect/internal/system/spans"
)

// spanErrors are the errors that a span's status distinguishes.
var spanErrors = []error{ErrUnknown, ErrUnavailable, ErrRefused, ErrTooLarge, ErrClosed, ErrSessionExpired}

// startSpan makes a command part of the trace in ctx, if there is one. One span covers all attempts.
func (a *attempts) startSpan(ctx context.Context) {
	ctx = deadline.Parent(ctx)
	parent := trace.SpanFromContext(ctx)
	caller := parent.SpanContext()
	isCommand := a.request.Kind == wire.Write || a.request.Kind == wire.Read
	if !isCommand || !caller.IsValid() {
		return
	}
	if !parent.IsRecording() && !caller.IsSampled() {
		a.request.Span = new(parent) // propagates the decision not to sample
		return
	}
	name := "command"
	if d := a.routing.declaration; d != nil {
		name = d.Name
	}
	_, span := parent.TracerProvider().Tracer(spans.Scope).Start(ctx, name, trace.WithSpanKind(trace.SpanKindClient))
	a.request.Span = &span
}

func (a *attempts) endSpan(err error) {
	if a.request.Span != nil {
		spans.End(*a.request.Span, err, spanErrors...)
	}
}
