package server

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/connectraft/connect/internal/system/spans"
)

// flushTimeout limits how long an unavailable collector can delay a shutdown.
const flushTimeout = 2 * time.Second

// WithTracing returns a copy of the service whose server records OpenTelemetry spans for commands and effects. A nil or no-op
// provider leaves tracing off. Package server/tracing creates a provider from the environment.
//
// Spans end on the write path, so the provider must export them in the background. The server flushes it when it closes.
func (s Service) WithTracing(provider trace.TracerProvider) Service {
	s.tracerProvider = provider
	return s
}

// tracer returns nil if tracing is off.
func (s Service) tracer() trace.Tracer {
	if _, isNoop := s.tracerProvider.(noop.TracerProvider); isNoop || s.tracerProvider == nil {
		return nil
	}
	return s.tracerProvider.Tracer(spans.Scope)
}

func (s *Server) flushSpans() {
	defer spans.Logger.CompareAndSwap(s.backend.Logger, nil) // the logger is about to close
	provider, ok := s.service.tracerProvider.(interface{ ForceFlush(context.Context) error })
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := provider.ForceFlush(ctx); err != nil {
		s.backend.Logger.Warn("failed to export spans before shutdown", "error", err)
	}
}

var _ spans.Linker = (*hookedMachine)(nil)

// LinkEffects is called by the node after each command that it has proposed, if tracing is on.
func (m *hookedMachine) LinkEffects(cause trace.SpanContext) {
	if m.effects != nil {
		m.effects.Link(cause)
	}
}
