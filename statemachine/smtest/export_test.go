package smtest

import (
	"os"
	"runtime/debug"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/statemachine"
)

// ShortTimeoutsVariable shortens the waits of a process whose test is known to hang.
const ShortTimeoutsVariable = "SMTEST_IMPATIENT"

func init() {
	disktest.PreferMemory()
	debug.SetGCPercent(400) // the live heap is small, so the default would collect very often
	if os.Getenv(ShortTimeoutsVariable) != "" {
		patience = 2 * time.Second
	}
}

// CheckShards runs only the shard check of Check, with the given number of seeds.
func CheckShards[S any](t *testing.T, seeds int, newState func() S, draw Draw, declarations ...statemachine.On[S]) {
	newMachine := func([]statemachine.Request) (statemachine.Machine, error) {
		return statemachine.NewMachine(newState, declarations...)
	}
	newSubject(t, seeds, newMachine, draw).run(func(c *check) error {
		if err := c.prepare(c.inMemory); err != nil {
			return err
		}
		return c.checkShards(c.inMemory)
	})
}
