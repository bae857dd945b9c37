// Package smtest finds mistakes in state machines that would let the nodes of a cluster diverge, or let a client that
// follows a read miss a change.
//
// [Check] applies random commands to several copies of a state and compares what they answer: after the same commands,
// after a snapshot, and during concurrent reads. [Simulate] runs the state in a simulated cluster, whose nodes crash,
// lose messages and have wrong clocks. [NewCluster] starts real nodes in the process of the test.
//
// A test needs little more than a function that draws commands:
//
//	func draw(r *rand.Rand) (statemachine.Request, error) {
//		return seats.Reserve.With(seats.ReserveArgs{Seat: string('A' + rune(r.IntN(5))), Who: "ann", For: time.Minute})
//	}
//
//	func TestSeats(t *testing.T) { smtest.Check(t, seats.New, draw) }
//
// Each failure names a seed. CONNECT_SEED=N go test -run NAME repeats that run alone.
package smtest
