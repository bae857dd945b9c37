package overview

import (
	"errors"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/errcode"
)

// Situations in which a group has no serving leader.
const (
	NoQuorum Situation = "no-majority"
	NoLeader Situation = "no-leader"
)

// leaderlessAdvice returns the advice for a group without a serving leader, or nil if per-member advice is sufficient. It also
// returns the rows that still need per-member advice.
func leaderlessAdvice(responses []Response, rows []Row, m *admin.Membership, adminArg string) (*Advice, []Row) {
	e, noQuorum := errors.AsType[*QuorumError](CheckQuorum(m, responses))
	switch {
	case noQuorum && !e.Stopped:
		unknown := slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return !r.isUnknown() })
		if mayHaveQuorum(m, responses, unknown) {
			return nil, slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return !r.isUnknown() && !r.isUnresponsive() })
		}
		return &Advice{Situation: NoQuorum, Text: fmt.Sprintf("No quorum: at least %d of the voters (%s) must be available. "+
			"To restore quorum, %s.",
			len(m.Voters)/2+1, IDs(admin.IDsOf(m.Voters)), restoreQuorumText)}, unknown
	case currentGeneration(rows) == severalGenerations:
		return mixedGenerationsAdvice(rows), slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return r.hasData() })
	case len(stoppedMembers(rows)) > 0, hasUnreachableLeader(rows), hasElectedLeader(rows, m):
		return nil, rows
	case slices.ContainsFunc(rows, func(r Row) bool { return r.member && (r.isStarting() || r.status.Log.Full || r.hasConflict) }):
		return nil, rows // a more likely cause than the network
	}
	return &Advice{Situation: NoLeader, Text: "A quorum is reachable, but there is no leader yet. An election takes about a second. " +
		"If this persists, check that the members can reach each other's peer addresses, and check their log output for errors. " +
		"If peers reconnect repeatedly, see \"Links that connect and stall\" in docs/incidents.md. " + lastResort +
		". To wait until all members are ready:", Command: waitCommand + adminArg}, rows
}

// otherGroupsAdvice reports other groups that are leaderless. The rows do not show the cause, and per-member advice would only
// suggest waiting. Followers count too, because this group's leader need not be a member of the other groups. A follower that is
// rejoining or cut off from this group's leader does not, because it has advice of its own.
func otherGroupsAdvice(rows []Row) []Advice {
	i := slices.IndexFunc(rows, func(r Row) bool {
		isIntactFollower := r.Leader != 0 && r.NewDisk == ""
		return (r.Role == "leader" || isIntactFollower) && r.Groups.NoLeader > 0
	})
	if i < 0 || HasPlacement(rows) || slices.ContainsFunc(rows, func(r Row) bool { return r.Stop != nil }) {
		return nil
	}
	return []Advice{{Situation: NoLeader, Text: fmt.Sprintf("Member %d has no leader in %d of its groups. If this persists, "+
		"run connect group list to find the groups, and connect status --group ID for advice. If all groups have a leader, "+
		"check that member's links to its peers. %s.", rows[i].ID, rows[i].Groups.NoLeader, lastResort)}}
}

// isStarting reports whether the member has yet to open its data or to replay its log.
func (r *Row) isStarting() bool {
	return r.cause == causeStarting || r.code == errcode.Replaying
}

// isUnknown reports whether the member's status is unavailable although the member may be running.
func (r *Row) isUnknown() bool {
	return r.deniesAccess() || r.cause == causeNotQueried
}

// mayHaveQuorum reports whether the voters with unknown status and those with intact logs together form a quorum.
func mayHaveQuorum(m *admin.Membership, responses []Response, unknown []Row) bool {
	available := 0
	for _, a := range voterResponses(m, responses) {
		isUnknown := slices.ContainsFunc(unknown, func(r Row) bool { return r.ID == a.Member.ID })
		if g := a.Group(m.Group); isUnknown || g != nil && g.Term != 0 && !g.NewDisk && g.Failed == "" {
			available++
		}
	}
	return len(unknown) > 0 && available > len(m.Voters)/2
}

// hasUnreachableLeader reports whether members follow a leader that cannot be queried. Per-member advice covers that leader.
func hasUnreachableLeader(rows []Row) bool {
	return slices.ContainsFunc(rows, func(leader Row) bool {
		return leader.ID != 0 && leader.Role == RoleUnreachable && slices.ContainsFunc(rows, func(r Row) bool { return r.Leader == leader.ID })
	})
}

// hasElectedLeader reports whether a quorum follows a member that reports itself as leader. If so, per-member advice explains why
// that leader is not serving.
func hasElectedLeader(rows []Row, m *admin.Membership) bool {
	return slices.ContainsFunc(rows, func(leader Row) bool {
		following := 0
		for _, r := range rows {
			if r.Leader == leader.ID && r.Term == leader.Term && slices.Contains(admin.IDsOf(m.Voters), r.ID) {
				following++
			}
		}
		return leader.Role == "leader" && following > len(m.Voters)/2
	})
}

// voterResponses returns a response for each voter.
func voterResponses(m *admin.Membership, responses []Response) (voters []Response) {
	for _, v := range m.Voters {
		i := slices.IndexFunc(responses, func(a Response) bool { return a.Member.ID == v.ID })
		if i < 0 {
			voters = append(voters, Response{Member: v, Err: errWrongNode})
			continue
		}
		voters = append(voters, responses[i])
	}
	return voters
}
