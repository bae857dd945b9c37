package internal_test

import (
	"context"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Writes must succeed even if members disagree on whether the cluster is new. The last member replays its log and considers the
// cluster new, while the leader starts from a snapshot and does not.
func TestUnusedClusterWithAHoldAcceptsWrites(t *testing.T) {
	type state struct{ Unused int }
	newState := func() *state { return new(state) }
	version := statemachine.Write("version", func(_ *state, m statemachine.Meta, _ struct{}) (int, error) { return m.Version, nil })
	next := server.Typed(newState, version, statemachine.Upgrade[*state](2, nil))
	nettest.Virtual(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := servertest.Start(t, server.Typed(newState, version), 3)
		upgrade := func(i int) {
			c.Kill(i)
			c.RestartWith(i, next, func(cfg *config.Config) { cfg.Upgrade.Hold = true })
			if err := c.Servers[i].WaitReady(ctx); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 2 {
			if err := c.Servers[i].Snapshot(ctx); err != nil {
				t.Fatal(err)
			}
			upgrade(i)
		}
		if err := c.Servers[0].Node().Group(1).TransferLeadership(ctx, 1); err != nil {
			t.Fatal(err)
		}
		upgrade(2)
		if got, err := version.Call(ctx, c.Servers[2], struct{}{}); got != 1 || err != nil {
			t.Fatalf("got version %d, error %v: want 1", got, err)
		}
	})
}
