package wire

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"go.opentelemetry.io/otel/trace"
)

// Closures capture variables of up to 128 bytes by value. A larger Frame would cost the client an allocation for each request.
func TestFrameStaysSmall(t *testing.T) {
	if size := reflect.TypeFor[Frame]().Size(); size > 128 {
		t.Errorf("Frame size = %d bytes, want at most 128", size)
	}
}

func TestTraceFrame(t *testing.T) {
	sent := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: 1, Remote: true})
	f, err := ReadFrame(bytes.NewReader(appendTraceFrame(nil, sent)), 1024)
	if err != nil || f.ID != 0 || !f.IsTrace() || !f.SpanContext().Equal(sent) {
		t.Fatalf("ReadFrame = %+v, %v, want a trace frame with the span context that was sent", f, err)
	}
	payload := string(f.Payload)
	for state, want := range map[string]string{"a=1": "a=1", "\xff": "", fmt.Sprintf("a=%0200d,b=%0200d,c=%0200d", 1, 2, 3): ""} {
		f.Payload = []byte(payload + state)
		if got := f.SpanContext(); !got.IsValid() || got.TraceState().String() != want {
			t.Errorf("state %.20q: got %+v", state, got)
		}
	}
	for size := range len(payload) {
		f.Payload = []byte(payload[:size])
		if f.IsTrace() && f.SpanContext().IsValid() {
			t.Errorf("payload truncated to %d bytes has a valid span context", size)
		}
	}
}
