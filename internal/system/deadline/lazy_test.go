package deadline_test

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
			t.Errorf("the context ended after %v with %v", took, ctx.Err())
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
		t.Errorf("the cause is %v, and the value is %v", context.Cause(ctx), ctx.Value(key{}))
	}
	<-ctx.Done()
}
