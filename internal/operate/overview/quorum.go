package overview

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/operate/admin"
)

// QuorumError reports that a group has no quorum of running voters.
type QuorumError struct {
	text    string
	Stopped bool // a quorum responds, but the state machine has stopped on some voters
}

func (e *QuorumError) Error() string { return e.text }

// CheckQuorum returns a *[QuorumError] unless a quorum of a group's voters is running or starting. If a voter or a
// learner reports a leader, a quorum exists: the other voters may merely be unreachable from here, or have moved.
// That does not hold if they have lost their peer connections too.
func CheckQuorum(m *admin.Membership, responses []Response) error {
	if slices.ContainsFunc(responses, func(a Response) bool { return m.Has(a.Member.ID) && a.followsHiddenLeader(m.Group, responses) }) {
		return nil
	}

	isDisconnected := isQuorumDisconnected(admin.IDsOf(m.Voters), responses)
	responses = voterResponses(m, responses)
	var running, stopped []uint64
	var missing []string
	for i := range responses {
		a := &responses[i]
		g, err := a.Group(m.Group), a.Err
		switch {
		case a.hasLostLog(m.Group) && (g == nil || g.Leader == 0):
			err = errors.New("has lost its log")
		case err == nil && (g == nil || len(g.Membership.Voters) == 0):
			err = errors.New("has no replica of the group")
		case err == nil && g.Failed != "":
			err, stopped = errors.New(Line(g.Failed)), append(stopped, a.Member.ID)
		case err == nil && g.Leader != 0 && !isDisconnected:
			return nil
		}
		if err == nil || a.isStarting() {
			running = append(running, a.Member.ID)
		} else {
			missing = append(missing, fmt.Sprintf("member %d at %s: %v", a.Member.ID, a.Member.Admin, err))
		}
	}
	if len(running) > len(m.Voters)/2 {
		return nil
	}
	if len(running)+len(stopped) > len(m.Voters)/2 {
		return &QuorumError{Stopped: true, text: fmt.Sprintf("the service has stopped on %s; no changes are possible until it is "+
			"running again\n  %s\nrun connect status for advice", membersText(stopped), strings.Join(missing, "\n  "))}
	}
	available := cmp.Or(IDs(running), "none")
	return &QuorumError{text: fmt.Sprintf("no quorum: voters: %s; available: %s; required: %d\n  %s\n%s",
		IDs(admin.IDsOf(m.Voters)), available, len(m.Voters)/2+1, strings.Join(missing, "\n  "), restoreQuorumText)}
}

// isQuorumDisconnected reports whether the voters have no quorum without those that neither respond
// nor are connected to a member. The others still report a leader until an election timeout passes.
func isQuorumDisconnected(voters []uint64, responses []Response) bool {
	down := 0
	for _, a := range responses {
		isSilentVoter := a.Err != nil && causeOf(&a) == causeSilent && slices.Contains(voters, a.Member.ID)
		if isSilentVoter && isPeerDisconnected(a.Member.ID, responses) {
			down++
		}
	}
	return 2*down >= len(voters)
}

const restoreQuorumText = "start the missing members with their data directories, except any that a recovery or restore has " +
	"excluded. If they are already running, check the network and the addresses in the cluster file on every machine, " +
	"including this one. " + lastResort

// lastResort ends all advice for a leaderless cluster, after the non-destructive steps.
const lastResort = "Only if quorum cannot be restored, see connect recover and \"A lost majority\" in docs/incidents.md"
