package internal_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/server/internal/request/watch"
)

func TestSendsAreChargedTheirMedianDuration(t *testing.T) {
	for _, took := range []time.Duration{time.Microsecond, 40 * time.Microsecond} {
		h := watch.New(watch.Options{})
		for range 200 {
			for range 9 {
				h.ObserveSend(100, took)
			}
			h.ObserveSend(100, time.Second) // a stalled consumer
		}
		if got := h.TypicalSend(); (got - took).Abs() > took/10 {
			t.Errorf("a send of %v is charged %v", took, got)
		}
	}
}
