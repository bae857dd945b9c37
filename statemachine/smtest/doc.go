// Package smtest finds state machine bugs that would make replicas diverge or make watchers miss a change.
//
// [Check] applies random commands to several replicas of a state and compares their responses and states. The replicas
// run with skewed clocks, in another process, after a snapshot restore, and with concurrent reads. [Simulate] runs the
// state in a simulated cluster, whose nodes crash, lose messages and have wrong clocks. [NewCluster] starts real nodes
// in the test process. [Vet] analyzes the source code. [History] detects changes to the behavior of a deployed service.
// [NewService] runs one replica with a manual clock, for tests of timers, effects and upgrades.
//
// A test needs little more than a function that generates random commands:
//
//	func draw(r *rand.Rand) (statemachine.Request, error) {
//		return seats.Reserve.With(seats.ReserveArgs{Seat: string('A' + rune(r.IntN(5))), Who: "ann", For: time.Minute})
//	}
//
//	func TestSeats(t *testing.T) { smtest.Check(t, seats.New, draw) }
//
// A failure reports the command, its source line and the likely cause. To reproduce a failure, run "CONNECT_SEED=N go
// test -run NAME". With -v, the test logs how often each command was applied, rejected and skipped. A command that was
// never applied fails the test.
package smtest
