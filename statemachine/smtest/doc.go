// Package smtest finds mistakes in state machines that would let the nodes of a cluster diverge, or let a client that
// watches a read miss a change.
//
// [Check] applies random commands to several copies of a state and compares their responses and their states: with other clocks, in
// another process, after a snapshot, and during concurrent reads. [Simulate] runs the state in a simulated cluster, whose nodes crash,
// lose messages and have wrong clocks. [NewCluster] starts real nodes in the process of the test. [Vet] reads the source.
//
// A test needs little more than a function that generates random commands:
//
//	func draw(r *rand.Rand) (statemachine.Request, error) {
//		return seats.Reserve.With(seats.ReserveArgs{Seat: string('A' + rune(r.IntN(5))), Who: "ann", For: time.Minute})
//	}
//
//	func TestSeats(t *testing.T) { smtest.Check(t, seats.New, draw) }
//
// A failure names the command, its line and the likely cause. CONNECT_SEED=N go test -run NAME repeats the run of one seed alone.
// go test -v shows how often each command was applied, rejected and left out; a command that was never applied fails the test.
package smtest
