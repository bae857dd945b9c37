package system_test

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
			t.Error("requests within the same second got different contexts")
		}
		time.Sleep(time.Nanosecond)
		second := s.Context()
		if second == first {
			t.Error("a context was reused with less than the full timeout remaining")
		}
		start := time.Now()
		<-first.Done()
		<-second.Done()
		if took := time.Since(start); took != 17*time.Second {
			t.Errorf("the second context expired after %v, want 17s", took)
		}
	})
}

func TestNoLimit(t *testing.T) {
	const years = 365 * 24 * time.Hour
	s := deadline.After(math.MaxInt64)
	ctx := s.Context()
	if end, ok := ctx.Deadline(); ctx.Err() != nil || !ok || time.Until(end) < 270*years {
		t.Errorf("deadline in %v, Err() = %v; want at least 270 years, nil", time.Until(end), ctx.Err())
	}
	if s.Context() != ctx {
		t.Error("the context is not shared, so each request would leak one")
	}
}

func TestEndsWithin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := deadline.After(time.Minute).Context()
		if !deadline.EndsWithin(ctx, time.Minute) || deadline.EndsWithin(ctx, time.Minute-time.Second) {
			t.Error("EndsWithin for a shared 1m context: want true for 1m and false for 59s")
		}
		for left, want := range map[time.Duration]bool{time.Minute: true, time.Minute + time.Second: false} {
			ctx, cancel := context.WithTimeout(t.Context(), left)
			defer cancel()
			if got := deadline.EndsWithin(ctx, time.Minute); got != want {
				t.Errorf("EndsWithin(context with timeout %v, 1m) = %v", left, got)
			}
		}
	})
}
