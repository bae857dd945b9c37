package divergence

import (
	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/typed"
)

// checkLosses warns of the parts of the state that a snapshot does not preserve. They make a replica that restores a snapshot diverge
// from one that does not, and no comparison finds that once all replicas have restarted.
//
// It queues at most one check per applied index, so an idle or stalled group costs nothing.
func (g *Group) checkLosses() {
	applied := g.drive.Applier.Applied()
	if applied == g.lossesCheckedAt {
		return
	}

	g.lossesCheckedAt = applied
	g.host.Inspect(func() {
		machine, isTyped := apply.Innermost(g.Machine).(typed.Machine)
		if !isTyped {
			return
		}

		losses, work := machine.Losses()
		g.Machine.pause.Add(int64(work) * int64(valuePause))
		for _, text := range losses {
			g.detector.Warnings.Add(text, "group", g.drive.ID)
		}
	})
}
