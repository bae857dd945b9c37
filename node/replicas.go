package node

import (
	"cmp"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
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

// state returns the membership as a raft configuration. In a joint one the outgoing voters are approximated by Voters
// and Leaving, because Membership does not record which voters are new.
func (m *Membership) state() *pb.ConfState {
	s := &pb.ConfState{Voters: idsOf(m.Voters), Learners: idsOf(m.Learners)}
	if m.Joint {
		s.VotersOutgoing = slices.Concat(s.Voters, idsOf(m.Leaving))
	}
	return s
}

// stored converts a membership with replica IDs to the form that package drive uses.
func (m *Membership) stored() *apply.Membership {
	d := &apply.Membership{Version: m.Version, ConfState: m.state(), Members: storedMembers(m.all()), Removed: m.Removed}
	slices.SortFunc(d.Members, func(a, b apply.Member) int { return cmp.Compare(a.ID, b.ID) })
	return d
}

func storedMembers(members []Member) (list []apply.Member) {
	for _, m := range members {
		list = append(list, apply.Member(m))
	}
	return list
}

// membershipOf is the inverse of stored, but omits Removed. fill converts the metadata of one replica, which may be empty.
func membershipOf(d *apply.Membership, fill func(m apply.Member, id uint64) Member) Membership {
	list := func(ids []uint64) []Member {
		members := []Member{}
		for _, id := range slices.Sorted(slices.Values(ids)) {
			m, _ := d.Member(id)
			members = append(members, fill(m, id))
		}
		return members
	}
	s := d.ConfState
	m := Membership{Version: d.Version, Voters: list(s.GetVoters()), Learners: list(s.GetLearners())}
	if len(s.GetVotersOutgoing()) > 0 {
		m.Joint, m.Leaving = true, list(drive.Leaving(s))
	}
	return m
}

// public returns the membership with ids of members, each listed once.
func (m *Membership) public() Membership {
	p, state := Membership{Version: m.Version, Joint: m.Joint}, m.state()
	members := func(replicas []Member) []Member {
		list := replicas[:0:0]
		for _, one := range replicas {
			member := replicaid.Member(one.ID)
			if drive.ReplicaOf(state, member) == one.ID {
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
		if !p.has(member) && !slices.Contains(p.Removed, member) {
			p.Removed = append(p.Removed, member)
		}
	}
	return p
}
