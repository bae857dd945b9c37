package webhooks_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/example/webhooks/webhooks"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

var endpoints = []string{"https://a.example", "https://b.example"}

func draw(r *rand.Rand) (statemachine.Request, error) {
	tenant := fmt.Sprint("tenant", r.IntN(4))
	switch r.IntN(6) {
	case 0:
		return webhooks.Register.With(webhooks.RegisterArgs{Tenant: tenant, Endpoints: endpoints[:r.IntN(3)]})
	case 1:
		return webhooks.Replay.With(webhooks.ReplayArgs{Tenant: tenant})
	case 2:
		return webhooks.Results.With(statemachine.FeedArgs{Topic: tenant, User: tenant, Limit: 3})
	case 3:
		return webhooks.Dead.With(statemachine.FeedArgs{Topic: tenant, User: tenant, Limit: 3})
	}
	return webhooks.Publish.With(webhooks.PublishArgs{Tenant: tenant, Body: fmt.Sprint(r.IntN(100))})
}

// The commands have keys, so Check also compares sharded and split states.
func TestState(t *testing.T) {
	fulltest.Only(t)
	smtest.Declare(t, webhooks.Deliver, webhooks.Version2)
	smtest.Check(t, webhooks.New, draw)
}

func TestInvalidEndpoints(t *testing.T) {
	tooLong := "https://a.example/" + strings.Repeat("x", 2048)
	for _, list := range [][]string{{""}, {"%"}, {"http://"}, {"ftp://a.example"}, {tooLong}, slices.Repeat(endpoints[:1], 201)} {
		if err := (webhooks.RegisterArgs{Endpoints: list}).Validate(); err == nil {
			t.Errorf("%.30q was accepted", list)
		}
	}
}

func TestLimitsAndReplay(t *testing.T) {
	s := smtest.NewService(t, webhooks.New, webhooks.Register, webhooks.Publish, webhooks.Replay, webhooks.Deliver, webhooks.Version2)
	register := func(list []string) {
		t.Helper()
		if _, err := webhooks.Register.Call(t.Context(), s, webhooks.RegisterArgs{Tenant: "ann", Endpoints: list}); err != nil {
			t.Fatal(err)
		}
	}
	publish := func(tenant, body string, want error) {
		t.Helper()
		if _, err := webhooks.Publish.Call(t.Context(), s, webhooks.PublishArgs{Tenant: tenant, Body: body}); !errors.Is(err, want) {
			t.Fatalf("publish: got %v, want %v", err, want)
		}
	}
	replay := func(want int) {
		t.Helper()
		if got, err := webhooks.Replay.Call(t.Context(), s, webhooks.ReplayArgs{Tenant: "ann"}); err != nil || got != want {
			t.Fatalf("replay: got %d, %v, want %d", got, err, want)
		}
	}
	expectPending := func(want int) {
		t.Helper()
		if got := len(smtest.Pending(s, webhooks.Deliver)); got != want {
			t.Fatalf("%d deliveries are pending, want %d", got, want)
		}
	}
	completeTwo := func(failure error) {
		for _, item := range smtest.Pending(s, webhooks.Deliver)[:2] {
			smtest.Complete(s, webhooks.Deliver, item.Key, struct{}{}, failure)
		}
	}

	register(slices.Repeat(endpoints, 2)) // duplicates are ignored
	publish("ann", strings.Repeat("x", 8<<10+1), webhooks.ErrSize)
	publish("ann", "abandoned", nil)
	completeTwo(statemachine.ErrAbandoned)
	for range webhooks.Backlog / len(endpoints) {
		publish("ann", "event", nil)
	}
	publish("ann", "event", webhooks.ErrBacklog)
	publish("bob", "event", nil)
	replay(0) // the backlog is full

	completeTwo(nil)
	register(endpoints[:1])
	expectPending(webhooks.Backlog - 2) // version 1 keeps the deliveries of a removed endpoint
	s.Activate(2)
	expectPending(webhooks.Backlog/2 - 1)
	replay(1) // the dead letter of the removed endpoint is discarded
	register(endpoints)
	replay(0)

	publish("ann", "event", nil)
	register(endpoints[1:])
	expectPending(1)
}
