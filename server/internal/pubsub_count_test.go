package internal_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
)

func subscribed(t *testing.T, names ...string) *pubsub.Hub {
	t.Helper()
	h := pubsub.New(64 << 20)
	if _, err := h.NewMailbox(1).Subscribe(1, pubsub.Channel, names); err != nil {
		t.Fatal(err)
	}
	return h
}

// hookedContext is a context that calls onErr after each call of Err.
type hookedContext struct {
	context.Context
	onErr func()
}

func (c hookedContext) Err() error {
	defer c.onErr()
	return c.Context.Err()
}

// Count must be cancelable during a match: a long pattern can take minutes, and closing the node waits for Count.
func TestCountIsCanceledDuringMatch(t *testing.T) {
	h := subscribed(t, strings.Repeat("a", 1000)+"b")
	query := pubsub.CountQuery{Pattern: "*" + strings.Repeat("a", 100) + "b"}
	if counts := h.Count(t.Context(), 1, query); len(counts) != 1 {
		t.Fatalf("%d names match, want 1", len(counts))
	}
	ctx, cancel := context.WithCancel(t.Context())
	if counts := h.Count(hookedContext{ctx, cancel}, 1, query); len(counts) != 0 {
		t.Error("matching continued after the context was canceled")
	}
}

func TestCountRunsOneFullScanAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := subscribed(t, "a")
		var scans atomic.Int64
		slow := hookedContext{t.Context(), func() {
			scans.Add(1)
			<-t.Context().Done()
		}}
		for range 3 {
			go h.Count(slow, 1, pubsub.CountQuery{Pattern: "*"})
		}
		if synctest.Wait(); scans.Load() != 1 {
			t.Errorf("%d scans are running, want 1", scans.Load())
		}
		if counts := h.Count(t.Context(), 1, pubsub.CountQuery{Names: []string{"a"}}); counts["a"] != 1 {
			t.Errorf("Count of one name during a scan = %v, want 1 subscriber", counts)
		}
	})
}
