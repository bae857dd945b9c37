package deadline_test

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/deadline"
)

func TestShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := deadline.After(16 * time.Second)
		first := s.Context()
		time.Sleep(time.Second - time.Nanosecond)
		if s.Context() != first {
			t.Error("requests of the same second do not share their context")
		}
		time.Sleep(time.Nanosecond)
		second := s.Context()
		if second == first {
			t.Error("a request gets less than its time")
		}
		begun := time.Now()
		<-first.Done()
		<-second.Done()
		if took := time.Since(begun); took != 17*time.Second {
			t.Errorf("the second context ends after %v, want 17s", took)
		}
	})
}

func TestNoLimit(t *testing.T) {
	const years = 365 * 24 * time.Hour
	s := deadline.After(math.MaxInt64)
	ctx := s.Context()
	if end, ok := ctx.Deadline(); ctx.Err() != nil || !ok || time.Until(end) < 270*years {
		t.Errorf("it ends in %v, %v", time.Until(end), ctx.Err())
	}
	if s.Context() != ctx {
		t.Error("each request has a context of its own, which stays for centuries")
	}
}

func TestEndsWithin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := deadline.After(time.Minute).Context()
		if !deadline.EndsWithin(ctx, time.Minute) || deadline.EndsWithin(ctx, time.Minute-time.Second) {
			t.Error("a shared context of a minute does not end within one, or ends before")
		}
		for left, want := range map[time.Duration]bool{time.Minute: true, time.Minute + time.Second: false} {
			ctx, cancel := context.WithTimeout(t.Context(), left)
			defer cancel()
			if got := deadline.EndsWithin(ctx, time.Minute); got != want {
				t.Errorf("a caller's context of %v ends within a minute: %v", left, got)
			}
		}
	})
}
