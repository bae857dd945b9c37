package smtest_test

import (
	"fmt"
	"log"
	"math/rand/v2"
	"time"

	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// A good Draw mixes reads and writes, and uses few keys so that commands conflict. A test passes it to
// smtest.Check(t, seats.New, draw); this example calls it directly.
func ExampleDraw() {
	var draw smtest.Draw = func(r *rand.Rand) (statemachine.Request, error) {
		seat := fmt.Sprint("seat", r.IntN(3))
		if r.IntN(2) == 0 {
			return seats.Holder.With(seat)
		}
		return seats.Reserve.With(seats.ReserveArgs{Seat: seat, Who: fmt.Sprint("user", r.IntN(2)), For: time.Minute})
	}

	r := rand.New(rand.NewPCG(1, 2))
	distinct := map[string]bool{}
	for range 1000 {
		request, err := draw(r)
		if err != nil {
			log.Fatal(err)
		}
		distinct[string(request.Command)] = true
	}
	fmt.Println(len(distinct), "distinct commands")
	// Output: 9 distinct commands
}
