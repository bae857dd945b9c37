package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// LearnerDown means that a learner is unreachable, for example after an interrupted connect member add.
const LearnerDown Situation = "learner-down"

// learnerAdvice returns the advice for an unreachable learner, or nil. It excludes voters that are rejoining with a new disk.
func (r *Row) learnerAdvice(m *admin.Membership, adminArg string) *Advice {
	isDown := r.isUnresponsive() && (r.timedOut || !r.peerConnected)
	if m == nil || !isDown || !slices.Contains(idsOf(m.Learners), r.ID) || slices.Contains(m.NewDisks, r.ID) {
		return nil
	}
	return &Advice{Situation: LearnerDown, Text: fmt.Sprintf("%s. It is a learner, so quorum is not affected. "+
		"Only if it is permanently lost, remove it:", r.restartText()), Command: fmt.Sprintf("connect member remove %d%s", r.ID, adminArg)}
}
