package overview

import (
	"errors"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// The situations of a group that no leader serves.
const (
	NoMajority Situation = "no-majority"
	NoLeader   Situation = "no-leader"
)

// aboutLeader says what to do when no leader serves; nil if the advice about single members covers it. It also returns the rows
// that still need advice of their own.
func aboutLeader(answers []Answer, rows []Row, m *admin.Membership, ask string) (*Advice, []Row) {
	e, lacks := errors.AsType[*MajorityError](Majority(m, ofVoters(m, answers)))
	switch {
	case lacks && !e.Stopped:
		hidden := slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return !r.isHidden() })
		if mayHaveMajority(m, answers, hidden) {
			return nil, slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return !r.isHidden() && !r.isSilent() })
		}
		return &Advice{Situation: NoMajority, Text: fmt.Sprintf("No quorum: at least %d of the voters (%s) must be available. "+
			"To restore quorum, %s.",
			len(m.Voters)/2+1, IDs(idsOf(m.Voters)), majorityAdvice)}, hidden
	case currentGeneration(rows) == severalGenerations:
		return aboutGenerations(rows), slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return r.hasData() })
	case len(stoppedMembers(rows)) > 0, isLedFromAfar(rows), hasFollowedLeader(rows, m):
		return nil, rows
	case slices.ContainsFunc(rows, func(r Row) bool { return r.member && (r.cannotStart() || r.logFull || r.hasConflict) }):
		return nil, rows // a more likely cause than the network
	}
	return &Advice{Situation: NoLeader, Text: "A quorum is reachable, but there is no leader yet. An election takes about a second. " +
		"If this persists, check that the members can reach each other's peer addresses, and check their log output for errors. " +
		"If peers reconnect repeatedly, see \"Links that connect and stall\" in docs/incidents.md. " + lastResort +
		". To wait until all members are ready:", Command: waitCommand + ask}, rows
}

// aboutOtherGroups points to the groups in which the leader of the rows' group knows no leader; nil if there are none. The rows do
// not tell why, and the advice about single members would only be to wait.
func aboutOtherGroups(rows []Row) []Advice {
	i := slices.IndexFunc(rows, func(r Row) bool { return r.Role == "leader" && r.Groups.NoLeader > 0 })
	if i < 0 || HasPlacement(rows) || slices.ContainsFunc(rows, func(r Row) bool { return r.Stop != nil }) {
		return nil
	}
	return []Advice{{Situation: NoLeader, Text: fmt.Sprintf("Member %d has no leader in %d of its groups. If this persists, "+
		"run connect group list to find the groups, and connect status --group ID for advice. %s.", rows[i].ID, rows[i].Groups.NoLeader, lastResort)}}
}

// isHidden reports whether the member's state is not known, although nothing suggests that it is down.
func (r *Row) isHidden() bool {
	return r.refusesUs() || r.cause == causeNotAsked
}

// mayHaveMajority reports whether the hidden voters are a majority together with those that have their logs.
func mayHaveMajority(m *admin.Membership, answers []Answer, hidden []Row) bool {
	able := 0
	for _, a := range ofVoters(m, answers) {
		isHidden := slices.ContainsFunc(hidden, func(r Row) bool { return r.ID == a.Member.ID })
		if g := a.Group(m.Group); isHidden || g != nil && g.Term != 0 && !g.NewDisk && g.Failed == "" {
			able++
		}
	}
	return len(hidden) > 0 && able > len(m.Voters)/2
}

// isLedFromAfar reports whether members follow a leader that cannot be asked from here. Its own advice says what to do.
func isLedFromAfar(rows []Row) bool {
	return slices.ContainsFunc(rows, func(leader Row) bool {
		return leader.ID != 0 && leader.Role == RoleUnreachable && slices.ContainsFunc(rows, func(r Row) bool { return r.Leader == leader.ID })
	})
}

// hasFollowedLeader reports whether a majority follows a member that says that it leads. No election is missing then, and the leader's
// own advice says why it may not serve.
func hasFollowedLeader(rows []Row, m *admin.Membership) bool {
	return slices.ContainsFunc(rows, func(leader Row) bool {
		following := 0
		for _, r := range rows {
			if r.Leader == leader.ID && r.Term == leader.Term && slices.Contains(idsOf(m.Voters), r.ID) {
				following++
			}
		}
		return leader.Role == "leader" && following > len(m.Voters)/2
	})
}

// ofVoters returns an answer for each voter.
func ofVoters(m *admin.Membership, answers []Answer) (voters []Answer) {
	for _, v := range m.Voters {
		i := slices.IndexFunc(answers, func(a Answer) bool { return a.Member.ID == v.ID })
		if i < 0 {
			voters = append(voters, Answer{Member: v, Err: errDisplaced})
			continue
		}
		voters = append(voters, answers[i])
	}
	return voters
}
