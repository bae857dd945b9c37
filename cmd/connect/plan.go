package main

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// addPlan wants nodes to be voters, or at least learners.
func addPlan(nodes []admin.Member, learner bool) plan {
	return func(m *admin.Membership) (change admin.ChangeRequest, err error) {
		for _, n := range nodes {
			if err := addTo(&change, m, n, learner); err != nil {
				return change, err
			}
		}
		return change, nil
	}
}

func addTo(change *admin.ChangeRequest, m *admin.Membership, n admin.Member, learner bool) error {
	found, votes := m.Find(n.ID)
	switch {
	case found == nil && learner:
		change.Learn = append(change.Learn, n)
	case found == nil:
		change.Add = append(change.Add, n)
	case found.Incarnation != 0 && n.Incarnation != 0 && found.Incarnation != n.Incarnation:
		return fmt.Errorf("member %d is another node, or the same with another data directory: to put this node in "+
			"its place: connect member replace %d=%s", n.ID, n.ID, n.Admin)
	case !votes && !learner:
		change.Promote = append(change.Promote, n.ID)
	}
	return nil
}

// promotePlan wants learners to be voters. A group that does not have them is left alone.
func promotePlan(list []uint64) plan {
	return func(m *admin.Membership) (change admin.ChangeRequest, err error) {
		for _, id := range list {
			if found, votes := m.Find(id); found != nil && !votes {
				change.Promote = append(change.Promote, id)
			}
		}
		return change, nil
	}
}

// removePlan wants members to be gone. Without force it leaves no group with fewer than half of its voters.
func removePlan(list []uint64, force bool) plan {
	return func(m *admin.Membership) (change admin.ChangeRequest, err error) {
		for _, id := range list {
			if found, _ := m.Find(id); found != nil {
				change.Remove = append(change.Remove, id)
			}
		}
		var left []uint64
		for _, v := range m.Voters {
			if !slices.Contains(list, v.ID) {
				left = append(left, v.ID)
			}
		}
		before := len(m.Voters)
		switch {
		case len(left) == 0:
			return change, fmt.Errorf("nobody would be left: the voters are %s", ids(voterIDs(m)))
		case force || 2*len(left) >= before:
		case len(left) == 1:
			return change, &fewLeftError{fmt.Sprintf("of the %d voters %s one would be left, member %d, and the "+
				"only copy of the data with it", before, ids(voterIDs(m)), left[0])}
		default:
			return change, &fewLeftError{fmt.Sprintf("of the %d voters %s only %s would be left, fewer than half",
				before, ids(voterIDs(m)), ids(left))}
		}
		return change, nil
	}
}

// fewLeftError says that a removal would leave so few voters that it has to be confirmed.
type fewLeftError struct{ text string }

func (e *fewLeftError) Error() string { return e.text + "; if that is what you want, add --force" }

// replacePlan wants each old member to be gone and the node at its place to be what it was. A group that
// does not have the old one is left alone.
func replacePlan(old []uint64, nodes []admin.Member) plan {
	return func(m *admin.Membership) (change admin.ChangeRequest, err error) {
		for i, id := range old {
			found, votes := m.Find(id)
			if found == nil {
				continue
			}
			if nodes[i].ID == id {
				renew(&change, m, nodes[i])
				continue
			}
			if err := addTo(&change, m, nodes[i], !votes); err != nil {
				return change, err
			}
			change.Remove = append(change.Remove, id)
		}
		return change, nil
	}
}

// renew wants the new log of a member to have the part of the one that it has lost.
func renew(change *admin.ChangeRequest, m *admin.Membership, n admin.Member) {
	found, votes := m.Find(n.ID)
	if found.Incarnation == n.Incarnation && !slices.Contains(m.NewDisks, n.ID) {
		return
	}
	if votes {
		change.Add, change.Remove = append(change.Add, n), append(change.Remove, n.ID)
	} else {
		change.Learn = append(change.Learn, n) // which takes the place of a learner that is gone
	}
}

// substitutePlan is the first half of replacePlan: the old members stay until the other groups do not need
// them any more. One whose address has gone to a new node is needed for nothing, and two members cannot be at
// one address, so it leaves at once.
func substitutePlan(old []uint64, nodes []admin.Member) plan {
	replace := replacePlan(old, nodes)
	return func(m *admin.Membership) (admin.ChangeRequest, error) {
		change, err := replace(m)
		change.Remove = slices.DeleteFunc(change.Remove, func(id uint64) bool {
			found, _ := m.Find(id)
			return !slices.ContainsFunc(nodes, func(n admin.Member) bool { return n.ID == id || n.Peer == found.Peer })
		})
		return change, err
	}
}

// readdressPlan wants members to be known by the addresses that they have. A group that does not
// have them is left alone.
func readdressPlan(nodes []admin.Member) plan {
	return func(m *admin.Membership) (change admin.ChangeRequest, err error) {
		for _, n := range nodes {
			found, _ := m.Find(n.ID)
			if found == nil {
				continue
			}
			if n.Incarnation == 0 || found.Incarnation == 0 {
				n.Incarnation = found.Incarnation
			}
			if n.Incarnation != found.Incarnation {
				return change, fmt.Errorf("member %d has another data directory than this node", n.ID)
			}
			if n != *found {
				change.Readdress = append(change.Readdress, n)
			}
		}
		return change, nil
	}
}

func isMember(membership *admin.Membership, id uint64) bool {
	m, _ := membership.Find(id)
	return m != nil
}

func voterIDs(m *admin.Membership) []uint64 { return idsOf(m.Voters) }

func idsOf(members []admin.Member) []uint64 {
	list := []uint64{} // in JSON no null
	for _, m := range members {
		list = append(list, m.ID)
	}
	return list
}
