package overview

import (
	"errors"
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/operate/admin"
)

// MajorityError says that fewer voters run a group than a majority, so that nothing can be changed.
type MajorityError struct {
	text    string
	Stopped bool // enough voters answer, but the service has stopped on some of them
}

func (e *MajorityError) Error() string { return e.text }

// Majority returns a *[MajorityError] when too few voters of a group run it or are starting. answers has an answer for
// each voter. If any voter knows a leader, Majority returns nil, because a leader has a majority: the other voters may
// just be unreachable from here, or have moved.
func Majority(m *admin.Membership, answers []Answer) error {
	var here, stopped []uint64
	var missing []string
	for i := range answers {
		a := &answers[i]
		g, err := a.Group(m.Group), a.Err
		switch {
		case a.hasLostLog(m.Group) && (g == nil || g.Leader == 0):
			err = errors.New("has lost its log")
		case err == nil && (g == nil || len(g.Membership.Voters) == 0):
			err = errors.New("has no replica of the group")
		case err == nil && g.Failed != "":
			err, stopped = errors.New(Line(g.Failed)), append(stopped, a.Member.ID)
		case err == nil && g.Leader != 0:
			return nil
		}
		if err == nil || a.isStarting() {
			here = append(here, a.Member.ID)
		} else {
			missing = append(missing, fmt.Sprintf("member %d at %s: %v", a.Member.ID, a.Member.Admin, err))
		}
	}
	if len(here) > len(m.Voters)/2 {
		return nil
	}
	if len(here)+len(stopped) > len(m.Voters)/2 {
		return &MajorityError{Stopped: true, text: fmt.Sprintf("the service has stopped on %s; no changes are possible until it is "+
			"running again\n  %s\nrun connect status for advice", membersText(stopped), strings.Join(missing, "\n  "))}
	}
	available := "none"
	if len(here) > 0 {
		available = IDs(here)
	}
	return &MajorityError{text: fmt.Sprintf("no quorum: voters: %s; available: %s; required: %d\n  %s\n%s",
		IDs(idsOf(m.Voters)), available, len(m.Voters)/2+1, strings.Join(missing, "\n  "), majorityAdvice)}
}

// majorityAdvice is what to do about members without which there is no majority.
const majorityAdvice = "start the missing members with their data directories. If they are already running, check the network and the " +
	"addresses in the cluster file on every machine, including this one. " + lastResort

// lastResort follows the harmless steps wherever a cluster has no leader.
const lastResort = "Only if quorum cannot be restored, see connect recover and \"A lost majority\" in docs/incidents.md"

func idsOf(members []admin.Member) (list []uint64) {
	for _, m := range members {
		list = append(list, m.ID)
	}
	return list
}
