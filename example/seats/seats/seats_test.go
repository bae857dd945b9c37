package seats_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func draw(r *rand.Rand) (statemachine.Request, error) {
	seat := string(rune('A' + r.IntN(5)))
	if r.IntN(3) == 0 {
		return seats.Holder.With(seat)
	}
	return seats.Reserve.With(seats.ReserveArgs{Seat: seat, Who: string(rune('x' + r.IntN(3))),
		For: time.Duration(r.IntN(10)) * time.Second})
}

func TestState(t *testing.T) { smtest.Check(t, seats.New, draw) }

func service() server.Service { return server.Typed(seats.New, seats.Reserve, seats.Holder) }

func TestFaults(t *testing.T) { smtest.Simulate(t, service(), draw) }
