package node

import (
	"cmp"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/transport"
)

// Raft, the log and the peers know lives (package lifeid). Callers of this package know members: they compare Group.Leader with
// Options.ID. This file translates between the two.

// id returns the id of this node's life.
func (n *Node) id() uint64 { return n.drive.ID() }

// Peers returns figures of the connections to the other members.
func (n *Node) Peers() (list []transport.PeerStats) {
	for _, p := range n.transport.Stats() { // first lives come first, by id
		p.ID = lifeid.Member(p.ID)
		i, known := slices.BinarySearchFunc(list, p.ID, func(s transport.PeerStats, id uint64) int { return cmp.Compare(s.ID, id) })
		if !known {
			list = slices.Insert(list, i, p)
		} else if !list[i].Connected {
			list[i] = p
		}
	}
	return list
}

// livesOf returns the lives of a member, those with a vote first.
func (m *Membership) livesOf(member uint64) []uint64 {
	return slices.DeleteFunc(idsOf(slices.Concat(m.Voters, m.Leaving, m.Learners)), func(id uint64) bool { return !lifeid.Same(id, member) })
}

// lifeOf returns the life that stands for a member, or its first one if it has none here.
func (m *Membership) lifeOf(member uint64) uint64 { return append(m.livesOf(member), member)[0] }

// state returns raft's form of the membership. Of a joint one it knows only those of the outgoing voters that leave.
func (m *Membership) state() *pb.ConfState {
	s := &pb.ConfState{Voters: idsOf(m.Voters), Learners: idsOf(m.Learners)}
	if m.Joint {
		s.VotersOutgoing = slices.Concat(s.Voters, idsOf(m.Leaving))
	}
	return s
}

// public returns the membership with each member once.
func (m *Membership) public() Membership {
	p := Membership{Version: m.Version, Joint: m.Joint}
	members := func(lives []Member) []Member {
		list := lives[:0:0]
		for _, one := range lives {
			member := lifeid.Member(one.ID)
			if m.lifeOf(member) == one.ID {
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
	for _, member := range lifeid.Members(m.Removed) {
		if len(m.livesOf(member)) == 0 && !slices.Contains(p.Removed, member) {
			p.Removed = append(p.Removed, member)
		}
	}
	return p
}

// resolve finds the lives that the change means. A member that is added, or replaced by itself, comes in the life that runs, and its
// other lives leave.
func (o *operation) resolve() error {
	now, asked, connected := &o.now, o.asked, o.group.node.connected()
	c := Change{Version: asked.Version}
	for _, member := range asked.Remove {
		c.Remove = append(c.Remove, now.livesOf(member)...)
		if self := o.group.node.id(); lifeid.Same(member, self) {
			c.Remove = append(c.Remove, self) // also when it has left
		}
		c.Remove = append(c.Remove, member)
	}
	coming := func(members []Member) (lives []Member) {
		for _, m := range members {
			member := m.ID
			m.ID = now.lifeOf(member)
			if connected[m.ID] == 0 && (slices.Contains(asked.Remove, member) || !now.votes(m.ID)) {
				for id := range connected {
					if lifeid.Same(id, member) {
						o.runs[member] = id
					}
				}
				if id, ok := o.runs[member]; ok {
					m.ID = id
				}
			}
			if !now.votes(m.ID) { // else a new disk that learns beside it stays
				c.Remove = append(c.Remove, now.livesOf(member)...)
			}
			c.Remove = slices.DeleteFunc(c.Remove, func(id uint64) bool { return id == m.ID })
			lives = append(lives, m)
		}
		return lives
	}
	c.Add, c.Learn = coming(asked.Add), coming(asked.Learn)
	for _, member := range asked.Promote {
		c.Promote = append(c.Promote, now.lifeOf(member))
	}
	for _, m := range asked.Readdress {
		m.ID = now.lifeOf(m.ID)
		c.Readdress = append(c.Readdress, m)
	}
	slices.Sort(c.Remove)
	c.Remove = slices.Compact(c.Remove)
	o.change = c
	for _, m := range c.Add {
		if member := lifeid.Member(m.ID); slices.Contains(asked.Remove, member) && (m.ID == member || connected[m.ID] == 0 && o.runs[member] == 0) {
			return fmt.Errorf("%w: node %d cannot be replaced by itself: no node with a new disk is connected as member %d; start it "+
				"at the member's address, or give the new node another id: an id is never used again", ErrInvalidChange, member, member)
		}
	}
	return nil
}
