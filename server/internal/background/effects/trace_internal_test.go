package effects

import (
	"testing"

	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/internal/state/typed"
)

func TestLinksAreBounded(t *testing.T) {
	cause := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}})
	var l links
	for i := range linksMax + 1 { // each write adds two items
		l.add(typed.Backlog{Len: 2 * (i + 1), NewestID: 2 * int64(i+1)}, cause)
	}
	for id, want := range map[int64]bool{1: false, 2: false, 3: true, 4: true, 2*linksMax + 2: true, 2*linksMax + 3: false} {
		if got := l.causeOf(id).IsValid(); got != want {
			t.Errorf("item %d has a link: %t, want %t", id, got, want)
		}
	}
}
