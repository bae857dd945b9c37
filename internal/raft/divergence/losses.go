package divergence

import (
	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/typed"
)

// What a snapshot does not preserve makes a replica that restores one diverge from the others, and no comparison finds that once all
// have restarted. So each replica also checks its own state: periodically, and after each of its first commands, because a developer
// often stops the node or takes a snapshot right after those.
const (
	// earlyWorkMax limits the values that the checks after the first commands read in total. Each counts as at least earlyWorkMin.
	earlyWorkMax = 1 << 15
	earlyWorkMin = 1 << 10
)

// warnOfLosses warns of the parts of the state that a snapshot does not preserve, and returns the number of values that it has read.
func (m *Machine) warnOfLosses() int {
	inner, isTyped := apply.Innermost(m.Machine).(typed.Machine)
	if !isTyped {
		return 0
	}

	losses, work := inner.Losses()
	for _, w := range losses {
		m.warnings.Add(w, "group", m.group)
	}
	return work
}

// checkLosses queues the periodic check, at most once per applied index, so an idle or stalled group costs nothing.
func (g *Group) checkLosses() {
	if applied := g.drive.Applier.Applied(); applied != g.lossesCheckedAt {
		g.lossesCheckedAt = applied
		g.host.Inspect(func() { g.Machine.pause.Add(int64(g.Machine.warnOfLosses()) * int64(valuePause)) })
	}
}
