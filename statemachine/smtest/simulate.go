package smtest

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/sim"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

const (
	simulateSeeds     = 30
	simulateCopySeeds = 3                // the first seeds, whose copies are also compared as in Check
	simulateTime      = 10 * time.Second // virtual time during which faults are injected
)

// Simulate runs the state machine of a service in simulated clusters, in virtual time: nodes crash, lose power, are
// partitioned, fill their disks, get snapshots from each other, and have wrong clocks. The replicas must never diverge,
// and the cluster must recover after the faults. Simulate also runs a short [Check], and fails if the service has a
// typed command that draw never generates; see [Exempt].
//
// For a service whose state is on disk, use [CheckDurable] and [NewCluster] instead.
//
// [Check] finds most mistakes sooner, and reports the command that causes them.
func Simulate(t *testing.T, service server.Service, draw Draw) {
	t.Helper()
	if m, err := service.NewMachine(); err == nil && statemachine.DurableOf(m) != nil {
		t.Fatal("smtest: Simulate does not support on-disk state; use CheckDurable and NewCluster")
	}
	s := newSubject(t, simulateSeeds, func([]statemachine.Request) (statemachine.Machine, error) { return service.NewMachine() }, draw)
	s.isSimulated = true
	if m, err := service.NewMachine(); err == nil {
		if d, ok := m.(declarer); ok {
			_, commands := d.Declared()
			for _, command := range commands {
				s.tally.of(command.Name, command)
			}
		}
	}
	s.run(func(c *check) error { return c.simulate(t, service) })
}

func (c *check) simulate(t *testing.T, service server.Service) error {
	err := c.prepare(c.inMemory)
	if err == nil && c.seed < c.seeds[0]+simulateCopySeeds {
		err = c.compareCopies()
	} else if err == nil {
		err = c.checkReads(t, c.inMemory)
	}
	if err != nil {
		return err
	}
	draw := c.draw
	if c.usesAnswers { // every simulated node has to draw the same, whichever answers it has seen
		draw = func(r *rand.Rand) (statemachine.Request, error) { return c.requests[r.IntN(len(c.requests))], nil }
	}
	if err := sim.Run(t, c.seed, simulateTime, sim.Subject{New: service.NewMachine, Draw: draw}); err != nil {
		return fmt.Errorf("cluster simulation failed: %w", err)
	}
	return nil
}
