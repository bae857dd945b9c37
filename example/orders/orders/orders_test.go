package orders_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/example/orders/orders"
	"github.com/connectraft/connect/example/orders/payments"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestAnOrderThatIsNotShippedIsRefunded(t *testing.T) {
	s := smtest.NewService(t, orders.New, orders.Place, orders.Ship, orders.Get, orders.Expire, orders.Pay)
	id, err := orders.Place.Call(t.Context(), s, orders.PlaceArgs{Cents: 500, Within: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	charge := smtest.Pending(s, orders.Pay)[0]
	smtest.Complete(s, orders.Pay, charge.Key, "charged", nil)
	smtest.Complete(s, orders.Pay, charge.Key, "duplicate", nil)

	s.Advance(time.Hour)
	if _, err := orders.Ship.Call(t.Context(), s, id); !errors.Is(err, orders.ErrNotPaid) {
		t.Errorf("Ship after the deadline = %v, want ErrNotPaid", err)
	}
	refund := smtest.Pending(s, orders.Pay)[0]
	if refund.Args.Cents != -500 {
		t.Errorf("refund = %+v, want -500 cents", refund)
	}
	smtest.Complete(s, orders.Pay, refund.Key, "refunded", nil)

	o, err := orders.Get.Call(t.Context(), s, id)
	if err != nil || o.Status != "refunded" || !slices.Equal(o.Receipts, []string{"charged", "refunded"}) {
		t.Errorf("Get = %+v, %v, want a refunded order with both receipts", o, err)
	}
}

func draw(r *rand.Rand) (statemachine.Request, error) {
	switch id := r.Int64N(30); r.IntN(3) {
	case 0:
		return orders.Get.With(id)
	case 1:
		return orders.Ship.With(id)
	}
	return orders.Place.With(orders.PlaceArgs{Cents: r.Uint32N(8000), Within: time.Second << r.IntN(16)})
}

// declare lets the random tests fire timers and supply payment results.
func declare(t *testing.T) {
	smtest.Declare(t, orders.Expire)
	smtest.Results(t, orders.Pay, func(r *rand.Rand, _ payments.Payment) (string, error) {
		if r.IntN(5) == 0 {
			return "", statemachine.Permanent(errors.New("declined"))
		}
		return "receipt", nil
	})
}

func TestState(t *testing.T) {
	declare(t)
	smtest.Check(t, orders.New, draw)
}

func TestHistory(t *testing.T) {
	declare(t)
	smtest.History(t, server.Typed(orders.New, orders.Place, orders.Ship, orders.Get, orders.Expire, orders.Pay), draw)
}
