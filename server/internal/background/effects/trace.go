package effects

import (
	"context"
	"sort"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/spans"
)

// linksMax limits the links of one outbox. The oldest are dropped first.
const linksMax = 4096

// links records which sampled writes added the items of an outbox. Only the leader has links, and only until its term ends.
type links struct {
	mu     sync.Mutex
	list   []link // ordered by ID
	lastID int64  // of the newest item that add has seen
}

// link attributes the items with IDs in (after, last] to the apply span of a write.
type link struct {
	after, last int64
	cause       trace.SpanContext
}

// Link attributes the items that were added since its last call to cause, which is zero if they are not traced. It runs in the
// apply stage, so before a worker can read these items.
func (h *Hook) Link(cause trace.SpanContext) {
	for _, o := range h.outboxes {
		o.links.add(o.state().backlog, cause)
	}
}

func (l *links) add(b typed.Backlog, cause trace.SpanContext) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b.NewestID > l.lastID && cause.IsValid() {
		l.list = append(l.list, link{l.lastID, b.NewestID, cause})
	}
	l.lastID = max(l.lastID, b.NewestID)
	switch {
	case b.Len == 0:
		l.list = nil
	case len(l.list) > linksMax:
		l.list = l.list[1:]
	}
}

func (l *links) causeOf(id int64) trace.SpanContext {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := sort.Search(len(l.list), func(i int) bool { return l.list[i].last >= id })
	if i == len(l.list) || id <= l.list[i].after {
		return trace.SpanContext{}
	}
	return l.list[i].cause
}

func (l *links) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = nil
}

// startSpan starts the span of a call, which end ends. The write that added the item is its parent as well as a link, because
// samplers ignore links. An item without a link starts a new trace.
func (w *worker) startSpan(ctx context.Context, item typed.Item, c *call) (_ context.Context, end func()) {
	b := w.runner.backend
	if b.Tracer == nil {
		return ctx, func() {}
	}
	cause := w.links.causeOf(item.ID)
	attributes := append(spans.Location(b.Config.Node.ID, w.group.ID()), attribute.String("connect.effect.key", item.Key))
	ctx, span := b.Tracer.Start(trace.ContextWithSpanContext(ctx, cause), "effect "+w.declaration.Name,
		trace.WithSpanKind(trace.SpanKindConsumer), trace.WithLinks(trace.Link{SpanContext: cause}), trace.WithAttributes(attributes...))
	return ctx, func() {
		if c.err != nil {
			span.SetStatus(codes.Error, "the attempt failed") // the error may contain secrets; see access.hide_effect_errors
		}
		span.End()
	}
}
