package server_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// The result of an effect keeps its place in the queue, so a read that queues after it sees it.
func TestEffectResultIsExemptFromInflightWait(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		effect := statemachine.Effect("deliver", func(c *courier) *statemachine.Outbox[string] { return &c.Parcels },
			func(c *courier, _ statemachine.Meta, parcel string, _ int, _ error) {
				c.Results = append(c.Results, parcel)
			}).Bind(func(context.Context, statemachine.Caller, string, string) (int, error) {
			time.Sleep(2 * time.Second)
			return 0, nil
		})
		slow := statemachine.Write("slow", func(*courier, statemachine.Meta, int) (int, error) {
			time.Sleep(3 * time.Second)
			return 0, nil
		})
		s, cfg := open(t, func() server.Service {
			return server.Typed(func() *courier { return new(courier) }, courierSend, courierResults, slow, effect)
		}, "[limits]\ninflight_commands = 1\ninflight_wait = \"10ms\"\n")
		waitReady(t, cfg)

		sendParcels(t, s, "first")
		time.Sleep(time.Second)
		go slow.Call(t.Context(), s, 0)
		time.Sleep(2 * time.Second)

		if _, err := courierSend.Call(t.Context(), s, []string{"second"}); !errors.Is(err, node.ErrOverloaded) {
			t.Errorf("write in the full group: %v, want ErrOverloaded", err)
		}
		if results, err := courierResults.Call(t.Context(), s, struct{}{}); len(results) != 1 {
			t.Errorf("results = %q, %v; want one", results, err)
		}
	})
}
