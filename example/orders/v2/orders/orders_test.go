package orders_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/connectraft/connect/example/orders/v2/orders"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func draw(r *rand.Rand) (statemachine.Request, error) {
	switch id := r.Int64N(30); r.IntN(4) {
	case 0:
		return orders.Get.With(id)
	case 1:
		return orders.Ship.With(id)
	case 2:
		return orders.Revenue.With(struct{}{})
	}
	return orders.Place.With(orders.PlaceArgs{Cents: r.Uint32N(8000), Within: time.Second << r.IntN(16)})
}

// TestHistory replays v1.jsonl, which version 1 recorded. It fails if you remove the version check from place.
func TestHistory(t *testing.T) {
	smtest.History(t, server.Typed(orders.New, orders.Place, orders.Ship, orders.Get, orders.Expire, orders.Pay,
		orders.Revenue, orders.Version2), draw)
}

func TestState(t *testing.T) {
	fulltest.Only(t)
	smtest.Declare(t, orders.Expire, orders.Pay, orders.Version2)
	smtest.Check(t, orders.New, draw)
}
