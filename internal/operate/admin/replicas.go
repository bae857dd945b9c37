package admin

import (
	"cmp"
	"slices"

	"github.com/connectraft/connect/internal/raft/replicaid"
)

// A node of a release without random replica IDs (package replicaid) treats a replica with such an ID as a new member, and
// reports its replica ID. The methods here translate such reports, so that a cluster looks the same from every node during an
// upgrade.

// ToMembers replaces replica IDs with member IDs.
func (s *Status) ToMembers() {
	for i := range s.Groups {
		g := &s.Groups[i]
		g.Leader = replicaid.Member(g.Leader)
		g.Membership.ToMembers()
		transfersToMembers(g.Transfers)
	}
	if s.Recent == nil {
		return
	}
	for i := range s.Recent.Groups {
		transfersToMembers(s.Recent.Groups[i].Transfers)
	}
	for i := range s.Recent.Events {
		s.Recent.Events[i].Peer = replicaid.Member(s.Recent.Events[i].Peer)
	}
}

func transfersToMembers(list []SnapshotTransfer) {
	for i := range list {
		list[i].Peer = replicaid.Member(list[i].Peer)
	}
}

// ToMembers lists each member once, in the first of Voters, Learners and Leaving that contains one of its replicas, and reports
// whether there was a random replica ID to translate.
func (m *Membership) ToMembers() bool {
	if !slices.ContainsFunc(slices.Concat(m.Voters, m.Learners, m.Leaving), func(x Member) bool { return replicaid.JoinedAfterBootstrap(x.ID) }) {
		return false
	}
	seen := map[uint64]bool{}
	for _, list := range []*[]Member{&m.Voters, &m.Learners, &m.Leaving} {
		unique := []Member{}
		for _, x := range *list {
			x.ID = replicaid.Member(x.ID)
			if !seen[x.ID] {
				seen[x.ID], unique = true, append(unique, x)
			} else if list == &m.Learners && !slices.Contains(m.NewDisks, x.ID) {
				m.NewDisks = append(m.NewDisks, x.ID)
			}
		}
		slices.SortFunc(unique, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
		*list = unique
	}
	if m.Removed != nil {
		m.Removed = slices.DeleteFunc(replicaid.Members(m.Removed), func(id uint64) bool { return seen[id] })
	}
	return true
}
