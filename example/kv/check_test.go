package main

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// draws returns a generator of random commands for the given value types.
func draws(types ...string) smtest.Draw {
	return func(r *rand.Rand) (statemachine.Request, error) {
		valueType := types[r.IntN(len(types))]
		words := drawOf(r, forms[valueType]+"\n"+drawn[valueType])
		if r.IntN(30) == 0 {
			words = drawOf(r, "move K (1|15); copy K K db (1|15) replace; swapdb 0 (1|15)")
		}
		name := nameInLog(words)
		if !isValidCommand(words) {
			return statemachine.Request{}, errArity(name)
		}
		return statemachine.Request{Command: client.Command(name, argsInLog(words)...), IsRead: commands[name].isRead}, nil
	}
}

func allTypes() []string {
	return slices.Sorted(maps.Keys(forms))
}

// newFixedClockStore returns a store whose clock does not advance between commands, so that its replicas return the same results for
// reads.
func newFixedClockStore() *store {
	s := newStore()
	s.clock.elapsed = func() time.Duration { return 0 }
	return s
}

func fixedClockService() server.Service {
	return server.RESPGroups(func(uint64) (statemachine.StateMachine[server.Command, any], error) {
		s := newFixedClockStore()
		s.SetDatabases(1<<databaseCount - 1)
		return s, nil
	}, specs()...)
}

func newFixedClockMachine([]statemachine.Request) (statemachine.Machine, error) {
	return fixedClockService().NewMachine()
}

// useOneSeed limits smtest to its first seed in this test, unless the user has chosen a seed.
func useOneSeed(t *testing.T) { t.Setenv("CONNECT_SEED", cmp.Or(os.Getenv("CONNECT_SEED"), "1")) }

// TestReplicasAreEqual checks for nondeterminism that would make replicas diverge.
func TestReplicasAreEqual(t *testing.T) {
	fulltest.Only(t)
	smtest.CheckMachine(t, newFixedClockMachine, draws(allTypes()...))
}

// TestReplicasAreEqualForEachType draws the commands of one type at a time, so that they build on each other more often.
func TestReplicasAreEqualForEachType(t *testing.T) {
	proctest.Long(t)
	for valueType := range forms {
		t.Run(valueType, func(t *testing.T) { smtest.CheckMachine(t, newFixedClockMachine, draws(valueType)) })
	}
}

// TestFaults runs the store in simulated clusters.
func TestFaults(t *testing.T) {
	fulltest.Only(t)
	useOneSeed(t)
	smtest.Simulate(t, fixedClockService(), draws(allTypes()...))
}

func TestFaultsWithAllSeeds(t *testing.T) {
	proctest.Long(t)
	smtest.Simulate(t, fixedClockService(), draws(allTypes()...))
}
