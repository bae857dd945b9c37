package smtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/sim"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

const (
	simulateSeeds = 30
	simulateTime  = 10 * time.Second // virtual time during which faults are injected
)

// Simulate runs the state machine of a service in simulated clusters, in virtual time: nodes crash, lose power, are
// partitioned, fill their disks, get snapshots from each other, and have wrong clocks. The replicas must have equal
// states all the time, and the cluster must serve again in the end. draw returns commands of the service. Typed reads are
// checked as in [Check].
//
// For a service whose state is on disk, use [CheckDurable] and [NewCluster] instead.
//
// [Check] finds most mistakes sooner, and names the command that shows them.
func Simulate(t *testing.T, service server.Service, draw Draw) {
	t.Helper()
	if m, err := service.NewMachine(); err == nil && statemachine.DurableOf(m) != nil {
		t.Fatal("smtest: the state of this service is on disk, and the simulated one is in memory: use CheckDurable and NewCluster")
	}
	subject := sim.Subject{New: service.NewMachine, Draw: draw}
	newMachine := func([]statemachine.Request) (statemachine.Machine, error) { return service.NewMachine() }
	for _, seed := range seeds(t, simulateSeeds) {
		c := newCheck(seed, newMachine, draw)
		if err := c.checkReads(t, c.inMemory); err != nil {
			fail(t, seed, err)
			return
		}
		if err := sim.Run(t, seed, simulateTime, subject); err != nil {
			fail(t, seed, fmt.Errorf("the simulated cluster has gone wrong: %w", err))
			return
		}
	}
}
