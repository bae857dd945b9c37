package backend

import (
	"context"
	"reflect"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/spans"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/watch"
	"github.com/connectraft/connect/statemachine"
)

// serverKind is shared, because building it would allocate for every request.
var serverKind = []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindServer)}

// spanErrors are the errors that a span's status distinguishes.
var spanErrors = []error{node.ErrUnknown, node.ErrNoLeader, node.ErrBehind, node.ErrDiskFull, node.ErrMemoryFull, node.ErrOverloaded,
	node.ErrTooLarge, node.ErrClosed, node.ErrGroupFailed, node.ErrQueryPanic, node.ErrSessionExpired,
	context.DeadlineExceeded, context.Canceled}

// Request is a command that Admit has validated and routed. Every port and in-process call then takes the same
// steps: StartSpan, Do or Start, and exactly one Finish. Execute takes all three. One goroutine uses a request at a time.
type Request struct {
	commands.Validated // Spec is nil for a Redis transaction
	Kind               commands.Kind
	Group              *node.Group
	Started            time.Time  // set by Execute or the port; Admit does not read the clock
	Span               trace.Span // nil if tracing is off, or the port has skipped StartSpan
	// MinIndex, if not 0, lets Do run a read without a ReadIndex round, as soon as this node has applied that index.
	MinIndex uint64
	// IsStale lets Do run a read on this node's current state, however old.
	IsStale bool
	// Term, if not 0, lets Start propose a write only as the leader of that term. Do takes it from its context.
	Term uint64
}

// NewRequest returns another request for a command that has already been admitted.
func NewRequest(g *node.Group, command []byte, spec *commands.Spec) Request {
	return Request{Validated: commands.Validated{Command: command, Spec: spec}, Kind: spec.Kind, Group: g}
}

// Execute runs a request with Do, and records its metrics and its span.
func (b *Backend) Execute(ctx context.Context, r Request) (node.Result, error) {
	r.Started = time.Now()
	ctx = b.StartSpan(ctx, &r)
	result, err := r.Do(ctx)
	b.Finish(&r, result.Answer, err)
	return result, err
}

// StartSpan starts the span of a request, which Finish ends, unless tracing is off.
func (b *Backend) StartSpan(ctx context.Context, r *Request) context.Context {
	if b.Tracer == nil {
		return ctx
	}
	ctx, r.Span = b.Tracer.Start(ctx, r.Spec.Name, serverKind...)
	if r.Span.IsRecording() {
		r.Span.SetAttributes(spans.Location(b.Config.Node.ID, r.Group.ID())...)
	}
	return ctx
}

// Do proposes a write or reads linearizably, and waits for the response. Unlike Start, it waits for in-flight capacity, and
// retries a proposal that a leader change has dropped.
func (r *Request) Do(ctx context.Context) (node.Result, error) {
	switch {
	case r.MinIndex != 0:
		return r.Group.Read(ctx, r.Command, node.AtLeast(r.MinIndex))
	case r.Kind == commands.Read && r.IsStale:
		return r.Group.Read(ctx, r.Command, node.Stale(0))
	case r.Kind == commands.Read:
		return r.Group.Read(ctx, r.Command, node.Linearizable)
	case idempotency.FromContext(ctx) != nil:
		return r.proposeKeyed(ctx)
	}
	return r.Group.Propose(ctx, r.Command)
}

// Start proposes a write or starts a linearizable read, and does not wait. The node takes ownership of the command.
func (r *Request) Start() node.Call {
	if r.Kind == commands.Write {
		return private.Of(r.Group).GoTraced(r.Span, r.Term, r.Command)
	}
	return r.Group.GoRead(r.Command, node.Linearizable)
}

// Finish ends the span of a request, records its metrics and returns its latency. It logs a slow write only on a follower; the
// leader logs slow writes through Observer.
func (b *Backend) Finish(r *Request, response []byte, err error) time.Duration {
	latency := time.Since(r.Started)
	spans.End(r.Span, err, spanErrors...)
	b.Metrics.Observe(r.Spec, r.Kind, response, err, latency)
	if r.Spec == nil || !r.Spec.Declaration.IsFeed() {
		b.Watches.ObserveRequest(r.Started, latency)
	}
	if r.Kind != commands.Write || !b.slow.IsSlow(latency) {
		return latency
	}
	if leader := r.Group.Leader(); leader != b.Config.Node.ID {
		var id trace.TraceID
		if r.Span != nil && r.Span.SpanContext().IsSampled() {
			id = r.Span.SpanContext().TraceID()
		}
		b.slow.LogForwarded(r.Group.ID(), leader, latency, err, id)
	}
	return latency
}

// SharePage returns the shared read that can replace Do if the request is for the new events of a feed, or else nil.
func (b *Backend) SharePage(r *Request) *watch.Page {
	if r.MinIndex == 0 || !r.Spec.Declaration.IsFeed() {
		return nil
	}
	return b.Watches.SharePage(r.Group, r.Spec.Declaration, FeedArgs(r.Spec.Declaration, r.Command), r.MinIndex)
}

// FeedArgs returns the arguments of an admitted read of the feed d.
func FeedArgs(d *typed.Declaration, query []byte) (args statemachine.FeedArgs) {
	_, encoded, _ := typed.Split(query) // an admitted query is valid
	_ = d.ParseArgs(encoded, reflect.ValueOf(&args).Elem())
	return args
}
