package pubsub_test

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

// watched is a context that calls a function whenever a census has looked at its error.
type watched struct {
	context.Context
	looked func()
}

func (c watched) Err() error {
	defer c.looked()
	return c.Context.Err()
}

// A long pattern and a long name take minutes to compare, and Close of the node waits for the census.
func TestCensusEndsWithinOneName(t *testing.T) {
	h := subscribed(t, strings.Repeat("a", 1000)+"b")
	census := pubsub.CountQuery{Pattern: "*" + strings.Repeat("a", 100) + "b"}
	if counts := h.Count(t.Context(), 1, census); len(counts) != 1 {
		t.Fatalf("%d names match, want 1", len(counts))
	}
	ctx, end := context.WithCancel(t.Context())
	if counts := h.Count(watched{ctx, end}, 1, census); len(counts) != 0 {
		t.Error("the comparison went on after its context had ended")
	}
}

func TestOneCensusAtATimeLooksAtAllNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := subscribed(t, "a")
		var scans atomic.Int64
		slow := watched{t.Context(), func() {
			scans.Add(1)
			<-t.Context().Done()
		}}
		for range 3 {
			go h.Count(slow, 1, pubsub.CountQuery{Pattern: "*"})
		}
		if synctest.Wait(); scans.Load() != 1 {
			t.Errorf("%d censuses run, want 1", scans.Load())
		}
		if counts := h.Count(t.Context(), 1, pubsub.CountQuery{Names: []string{"a"}}); counts["a"] != 1 {
			t.Errorf("a census of one name counts %v meanwhile", counts)
		}
	})
}
