package node

import (
	"cmp"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/transport"
)

// Raft, the log and the peers use the replica IDs (package replicaid). Callers of this package use the ids of members:
// for example, they compare Group.Leader with Options.ID. This file translates between the two.

// id returns this node's replica ID.
func (n *Node) id() uint64 { return n.drive.ID() }

// Peers returns connection statistics for each peer.
func (n *Node) Peers() (list []transport.PeerStats) {
	for _, p := range n.transport.Stats() { // member IDs come before random IDs
		p.ID = replicaid.Member(p.ID)
		i, known := slices.BinarySearchFunc(list, p.ID, func(s transport.PeerStats, id uint64) int { return cmp.Compare(s.ID, id) })
		if !known {
			list = slices.Insert(list, i, p)
		} else if !list[i].Connected {
			list[i] = p
		}
	}
	return list
}

// replicasOf returns the replicas of a member, voters first.
func (m *Membership) replicasOf(member uint64) []uint64 {
	return slices.DeleteFunc(idsOf(slices.Concat(m.Voters, m.Leaving, m.Learners)), func(id uint64) bool { return !replicaid.Same(id, member) })
}

// replicaOf returns the replica that represents a member, or the member ID if the membership has none.
func (m *Membership) replicaOf(member uint64) uint64 { return append(m.replicasOf(member), member)[0] }

// state returns the membership as a raft configuration. In a joint one the outgoing voters are approximated by Voters
// and Leaving, because Membership does not record which voters are new.
func (m *Membership) state() *pb.ConfState {
	s := &pb.ConfState{Voters: idsOf(m.Voters), Learners: idsOf(m.Learners)}
	if m.Joint {
		s.VotersOutgoing = slices.Concat(s.Voters, idsOf(m.Leaving))
	}
	return s
}

// public returns the membership with ids of members, each listed once.
func (m *Membership) public() Membership {
	p := Membership{Version: m.Version, Joint: m.Joint}
	members := func(replicas []Member) []Member {
		list := replicas[:0:0]
		for _, one := range replicas {
			member := replicaid.Member(one.ID)
			if m.replicaOf(member) == one.ID {
				one.ID = member
				list = append(list, one)
			} else if (m.learns(one.ID) || m.Joint) && !slices.Contains(p.NewDisks, member) {
				p.NewDisks = append(p.NewDisks, member)
			}
		}
		slices.SortFunc(list, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
		return list
	}
	p.Voters, p.Learners, p.Leaving = members(m.Voters), members(m.Learners), members(m.Leaving)
	slices.Sort(p.NewDisks)
	for _, member := range replicaid.Members(m.Removed) {
		if len(m.replicasOf(member)) == 0 && !slices.Contains(p.Removed, member) {
			p.Removed = append(p.Removed, member)
		}
	}
	return p
}
