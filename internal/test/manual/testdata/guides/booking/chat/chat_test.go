package chat

import (
	"context"
	"slices"
	"testing"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestFollowReceivesOneRoom(t *testing.T) {
	c := smtest.NewCluster(t, server.Typed(New, Post, Feed), 1).Client()
	for _, m := range []Message{{"lobby", "first"}, {"office", "elsewhere"}, {"lobby", "second"}} {
		if _, err := Post.Call(t.Context(), c, m); err != nil {
			t.Fatal(err)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var texts []string
	err := follow(ctx, c, func(m Message) {
		texts = append(texts, m.Text)
		if len(texts) == 2 {
			cancel()
		}
	})
	if want := []string{"first", "second"}; !slices.Equal(texts, want) {
		t.Errorf("received %q, %v; want %q", texts, err, want)
	}
}
