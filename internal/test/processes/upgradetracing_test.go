package processes_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// TestUpgradeWithTracing sends traced writes to nodes of an earlier release, from a client and through an upgraded follower.
func TestUpgradeWithTracing(t *testing.T) {
	t.Parallel()
	c, recorder := releasedCluster(t, ""), tracetest.NewSpanRecorder()
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(recorder), sdk.WithSampler(sdk.AlwaysSample()))
	ctx, _ := provider.Tracer("test").Start(t.Context(), "caller")
	ctx, cancel := context.WithTimeout(ctx, waittest.Max)
	defer cancel()
	if r, err := openSession(t, c.Nodes).Do(ctx, client.Command("incr")); err != nil || string(r.Answer) != ":1\r\n" {
		t.Fatalf("response %q, error %v", r.Answer, err)
	}

	stop(t, c, c.Nodes[2])
	cfg, err := config.Load(c.Config, config.Overrides{ID: "3", Data: c.Nodes[2].Dir})
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitLeader()
	s, err := server.Open(cfg, newService().WithTracing(provider), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c.Await("a forwarded write is applied", func() bool {
		if s.IsLeader() {
			_ = s.Node().Group(1).TransferLeadership(ctx, 1) // repeated after a failure
		}
		recorder.Reset()
		_, err := s.Call(ctx, statemachine.Request{Command: client.Command("incr")})
		return err == nil && slices.ContainsFunc(recorder.Ended(), func(s sdk.ReadOnlySpan) bool { return s.Name() == "forward" })
	})
	for _, n := range c.Nodes[:2] {
		if log := logOf(t, n); strings.Contains(log, "malformed") {
			t.Errorf("node %d has rejected a frame:\n%s", n.ID, log)
		}
	}
}
