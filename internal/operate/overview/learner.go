package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// LearnerDown means that a learner is unreachable, for example after an interrupted connect member add.
const LearnerDown Situation = "learner-down"

// learnerAdvice returns the advice for a learner that is unreachable or lacks a group, or nil. It excludes voters that are rejoining
// with a new disk.
func (r *Row) learnerAdvice(m *admin.Membership, adminArg string) *Advice {
	if m == nil || !slices.Contains(admin.IDsOf(m.Learners), r.ID) || slices.Contains(m.NewDisks, r.ID) {
		return nil
	}
	if r.Healthy && len(r.status.Unjoined) > 0 {
		return &Advice{Situation: NotAdded, Text: fmt.Sprintf("Learner %d does not replicate these groups: %s. If it is a standby, "+
			"a failover would lose them. To add it to all groups:", r.ID, IDs(r.status.Unjoined)),
			Command: "connect member add --learner " + ShellQuote(r.Admin) + adminArg}
	}

	if isDown := r.isUnresponsive() && (r.timedOut || !r.peerConnected); !isDown {
		return nil
	}
	return &Advice{Situation: LearnerDown, Text: fmt.Sprintf("%s. It is a learner, so quorum is not affected. "+
		"Only if it is permanently lost, remove it:", r.restartText()), Command: fmt.Sprintf("connect member remove %d%s", r.ID, adminArg)}
}
