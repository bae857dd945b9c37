package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// LearnerDown is the situation of a learner that does not answer, which an interrupted connect member add can leave.
const LearnerDown Situation = "learner-down"

// learnerAdvice is for a silent learner; nil for other members, and for a voter that is a learner while it gets a new disk.
func (r *Row) learnerAdvice(m *admin.Membership, ask string) *Advice {
	if m == nil || !r.isSilent() || !slices.Contains(idsOf(m.Learners), r.ID) || slices.Contains(m.NewDisks, r.ID) {
		return nil
	}
	return &Advice{Situation: LearnerDown, Text: fmt.Sprintf("%s. It is a learner, so quorum is not affected. "+
		"If it is permanently lost, remove it:", r.startIt()), Command: fmt.Sprintf("connect member remove %d%s", r.ID, ask)}
}
