package system_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/deadline"
)

func TestDerivedContextExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, release := deadline.After(16 * time.Second).Derive(t.Context())
		defer release()
		if ctx.Err() != nil || !deadline.EndsWithin(ctx, 16*time.Second) {
			t.Fatalf("the new context has ended (%v), or its timeout is too long", ctx.Err())
		}
		_, expired := deadline.Channels(ctx)
		<-expired
		if took := time.Since(start); took != 17*time.Second || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Errorf("the context ended after %v with %v, want 17s and DeadlineExceeded", took, ctx.Err())
		}
		<-ctx.Done()
	})
}

func TestDerivedContextInheritsValuesAndCause(t *testing.T) {
	type key struct{}
	cause := errors.New("the caller left")
	parent, cancel := context.WithCancelCause(context.WithValue(t.Context(), key{}, 7))
	ctx, release := deadline.After(time.Hour).Derive(parent)
	defer release()
	canceled, _ := deadline.Channels(ctx)
	cancel(cause)
	<-canceled
	if !errors.Is(context.Cause(ctx), cause) || ctx.Value(key{}) != 7 {
		t.Errorf("Cause = %v, Value = %v; want the parent's cause and 7", context.Cause(ctx), ctx.Value(key{}))
	}
	<-ctx.Done()
}

func TestUntilOmitsOnlyALaterSharedTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sooner, later := deadline.After(time.Second).Context(), deadline.After(time.Hour).Context()
		for _, parent := range []context.Context{context.Background(), t.Context()} {
			ctx, release := deadline.After(time.Minute).Derive(parent)
			if deadline.Until(ctx, sooner) != parent || deadline.Until(ctx, later) != ctx {
				t.Errorf("parent %v: want the parent for a sooner limit, and the child for a later one", parent)
			}
			release()
		}
		own, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if deadline.Until(own, sooner) != own {
			t.Error("the caller's own context was replaced, so it could not cancel the wait")
		}
	})
}
