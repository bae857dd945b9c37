// Package seats implements temporary seat reservations. Both the server and its clients import it.
package seats

import (
	"errors"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// State maps each seat to its hold.
type State struct{ statemachine.Map[string, Hold] }

// Hold is a temporary reservation of a seat.
type Hold struct {
	Who   string
	Until time.Time
}

// New returns a state in which all seats are free.
func New() *State { return new(State) }

// ReserveArgs is a reservation request.
type ReserveArgs struct {
	Seat, Who string
	For       time.Duration
}

// Validate runs on the node that receives the command. A command that fails it never enters the log.
func (a ReserveArgs) Validate() error {
	if a.Seat == "" || a.Who == "" || a.For <= 0 {
		return errors.New("want a seat, a name and a positive duration")
	}
	return nil
}

func (s *State) reserve(m statemachine.Meta, a ReserveArgs) (Hold, error) {
	if h, ok := s.Get(a.Seat); ok && h.Who != a.Who && m.Time.Before(h.Until) {
		return h, ErrTaken
	}
	s.Set(a.Seat, Hold{a.Who, m.Time.Add(a.For)})
	return s.At(a.Seat), nil
}
func (s *State) holder(seat string) (Hold, error) { return s.At(seat), nil }

// The commands of the service, and its error.
var (
	Reserve  = statemachine.Write("reserve", (*State).reserve)
	Holder   = statemachine.Read("holder", (*State).holder)
	ErrTaken = statemachine.NewError("TAKEN", "somebody else holds the seat")
)
