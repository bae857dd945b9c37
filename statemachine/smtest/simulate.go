package smtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/sim"
	"github.com/connectraft/connect/internal/state/adapter"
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
// The simulated clusters run the newest version; only the short Check activates versions. Effects get their results from
// [Results], and may be unbound.
//
// For a service whose state is on disk, use [CheckDurable] and [NewCluster] instead.
//
// [Check] finds most mistakes sooner, and reports the command that causes them.
//
// If draw uses [Earlier], the clusters get random commands from those that the short Check has generated.
func Simulate(t *testing.T, service server.Service, draw Draw) {
	t.Helper()
	if m, err := service.NewMachine(); err == nil && adapter.DurableOf(m) != nil {
		t.Fatal("smtest: Simulate does not support on-disk state; use CheckDurable and NewCluster, or Check for a statemachine.Store")
	}
	s := newServiceSubject(t, simulateSeeds, service, draw)
	s.isSimulated = true
	for _, d := range s.declared {
		if !d.IsInternal && !d.IsPart {
			s.tally.of(d.Name, d)
		}
	}
	s.run(func(c *check) error { return c.simulate(t, service) })
}

func (c *check) simulate(t *testing.T, service server.Service) error {
	err := c.prepare(c.inMemory)
	if err == nil && c.seed < c.seeds[0]+simulateCopySeeds {
		err = c.compareCopies()
	} else if err == nil {
		err = c.checkReads(c.inMemory)
	}
	if err != nil {
		return err
	}
	draw := c.draw
	if c.usesAnswers { // every simulated node has to draw the same, whichever answers it has seen
		generated := slices.DeleteFunc(slices.Clone(c.requests), c.isEvent)
		draw = func(r *rand.Rand) (statemachine.Request, error) { return generated[r.IntN(len(generated))], nil }
	}
	newMachine := func() (contract.Machine, error) {
		m, err := service.NewMachine()
		setVersion(m, c.span.Newest)
		return adapter.New(simulatedMachine{m, c}), err
	}
	drawCommand := func(r *rand.Rand) ([]byte, bool, error) {
		request, err := draw(r)
		return request.Command, request.IsRead, err
	}
	if err := sim.Run(t, c.seed, simulateTime, sim.Subject{New: newMachine, Draw: drawCommand}); err != nil {
		return blameRead(c.inMemory, fmt.Errorf("cluster simulation failed: %w", err))
	}
	return nil
}

// simulatedMachine runs a service in its newest version, and completes some of its effects after each write.
type simulatedMachine struct {
	statemachine.Machine
	check *check
}

func (m simulatedMachine) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	meta.Version, meta.Group = m.check.span.Newest, testGroup
	response, err := m.Machine.Apply(meta, command)
	if err != nil || !m.check.hasEvents {
		return response, err
	}
	// The results depend only on the log index and the state, so all replicas apply the same ones.
	results, err := m.check.drawResults(rand.New(rand.NewPCG(meta.Index, 0)), m.Machine)
	for i := 0; i < len(results) && err == nil; i++ {
		_, err = m.Machine.Apply(meta, results[i].Command)
	}
	return response, err
}
