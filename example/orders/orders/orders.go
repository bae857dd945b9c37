// Package orders charges for an order, and refunds it unless it is shipped in time.
package orders

import (
	"time"

	"github.com/connectraft/connect/example/orders/payments"
	"github.com/connectraft/connect/statemachine"
)

// State is the replicated state.
type State struct {
	Orders    statemachine.Map[int64, Order]
	Deadlines statemachine.Timers[int64]
	Payments  statemachine.Outbox[payments.Payment]
}

// Order is one order. README.md shows the transitions of Status.
type Order struct {
	Status   string
	Cents    int64
	Within   time.Duration // time allowed between payment and shipping
	Receipts []string
}

// New returns an empty state.
func New() *State { return new(State) }

// PlaceArgs describes a new order.
type PlaceArgs struct {
	Cents  uint32
	Within time.Duration
}

func (s *State) place(m statemachine.Meta, a PlaceArgs) (int64, error) {
	if s.Payments.Full() {
		return 0, ErrBusy
	}
	id := int64(s.Orders.Len() + 1)
	s.Orders.Set(id, Order{Status: "charging", Cents: int64(a.Cents), Within: a.Within})
	s.Payments.Add(m, payments.Payment{Order: id, Cents: int64(a.Cents)})
	return id, nil
}

// settle applies the result of a charge or a refund, exactly once.
func (s *State) settle(m statemachine.Meta, p payments.Payment, receipt string, err error) {
	o := s.Orders.At(p.Order)
	switch {
	case err != nil:
		o.Status += " declined"
	case o.Status == "charging":
		o.Status, o.Receipts = "paid", append(o.Receipts, receipt)
		s.Deadlines.Set(p.Order, m.Time.Add(o.Within))
	default:
		o.Status, o.Receipts = "refunded", append(o.Receipts, receipt)
	}
	s.Orders.Set(p.Order, o)
}

func (s *State) ship(_ statemachine.Meta, id int64) (Order, error) {
	o := s.Orders.At(id)
	if o.Status != "paid" {
		return o, ErrNotPaid
	}
	o.Status = "shipped"
	s.Orders.Set(id, o)
	s.Deadlines.Delete(id)
	return o, nil
}

// expire compensates for the charge of an order that was not shipped in time.
func (s *State) expire(m statemachine.Meta, id int64) {
	o := s.Orders.At(id)
	o.Status = "refunding"
	s.Orders.Set(id, o)
	s.Payments.Add(m, payments.Payment{Order: id, Cents: -o.Cents})
}

func (s *State) get(id int64) (Order, error) { return s.Orders.At(id), nil }

// The commands, the timer, the effect and the errors of the service.
var (
	Place  = statemachine.Write("place", (*State).place)
	Ship   = statemachine.Write("ship", (*State).ship)
	Get    = statemachine.Read("get", (*State).get)
	Expire = statemachine.Timer("expire", func(s *State) *statemachine.Timers[int64] { return &s.Deadlines }, (*State).expire)
	Pay    = statemachine.Effect("pay", func(s *State) *statemachine.Outbox[payments.Payment] { return &s.Payments }, (*State).settle)

	ErrBusy    = statemachine.NewError("BUSY", "too many payments are pending")
	ErrNotPaid = statemachine.NewError("NOTPAID", "only a paid order can be shipped")
)
