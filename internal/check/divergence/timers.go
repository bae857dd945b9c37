package divergence

import (
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/state/typed"
)

// pendingTimers returns the value for Checksums.Timers.
func (m *Machine) pendingTimers() map[string]bool {
	if inner, ok := adapter.Innermost(m.Machine).(typed.Machine); ok {
		return inner.PendingTimers()
	}
	return nil
}

// compareTimers compares two replicas of which one declares more timers. A timer that is pending on one replica and undeclared
// on the other will fire on only one of them.
func (c *comparison) compareTimers(own, other *Checksums) {
	more, fewer := own, other
	if len(more.Timers) < len(fewer.Timers) {
		more, fewer = fewer, more
	}
	for _, name := range slices.Sorted(maps.Keys(more.Timers)) {
		_, isDeclared := fewer.Timers[name]
		if more.Timers[name] && !isDeclared && c.state.index == 0 {
			c.state = mismatch{more.Applied, fmt.Sprintf("the timer %q (set before all members declared it) at index %d", name, more.Applied)}
		}
	}
}
