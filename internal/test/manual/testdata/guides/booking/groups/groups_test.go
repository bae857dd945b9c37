package groups

import (
	"context"
	"errors"
	"testing"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestGroupsResumeAndTrimBehindTheSlowest(t *testing.T) {
	s := smtest.NewService(t, New, Publish, Feed, Lease, Join, Commit)
	for _, event := range []string{"a", "b", "c", "d"} {
		if _, err := Publish.Call(t.Context(), s, event); err != nil {
			t.Fatal(err)
		}
	}

	// Each consumer stops before it commits its last event.
	for _, step := range []struct{ group, want string }{
		{"mail", "a"}, {"audit", "abcd"}, {"mail", "abc"}, {"mail", "c"}, {"audit", "d"}, {"late", "cd"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		got := ""
		err := consume(ctx, s, step.group, func(event string) {
			if got += event; len(got) == len(step.want) {
				cancel()
			}
		})
		cancel()
		if got != step.want || !errors.Is(err, context.Canceled) {
			t.Errorf("%s received %q, %v; want %q", step.group, got, err, step.want)
		}
	}

	if _, err := Commit.Call(t.Context(), s, CommitArgs{Group: "mail", Offset: 4}); !errors.Is(err, statemachine.ErrNotHeld) {
		t.Errorf("a commit without a lease: got %v, want ErrNotHeld", err)
	}
}
