package membership

import (
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// RegistrationStep returns the step that stores the missing incarnations of d: see peerfilter.Filter.Incarnation. The step is empty if none
// can be stored now. incarnationOf returns 0 for a replica that is not running the group; isPartial reports that there is one.
func RegistrationStep(d *apply.Membership, incarnationOf func(id uint64) uint64) (s ConfStep, isPartial bool) {
	all := drive.AllIDs(d.ConfState)
	for _, id := range all {
		m, _ := d.Member(id)
		if m.Incarnation != 0 {
			continue
		}
		m.ID, m.Incarnation = id, incarnationOf(id)
		if m.Incarnation == 0 {
			isPartial = true
		} else {
			s.Members = append(s.Members, m)
		}
	}
	if len(s.Members) == 0 || len(all) == 1 || drive.IsJoint(d) {
		return ConfStep{}, isPartial
	}
	s.Version = d.Version
	s.Add(pb.ConfChangeUpdateNode, s.Members[0].ID)
	return s, isPartial
}

// AddIncarnations adds the incarnations of the new voters to a step. A promotion and its incarnation are committed in the same entry,
// so a different data directory can never vote under that replica ID. connected maps replica IDs to incarnations.
func AddIncarnations(s *ConfStep, now *apply.Membership, connected map[uint64]uint64) error {
	for _, change := range s.Changes {
		if change.GetType() != pb.ConfChangeAddNode {
			continue
		}
		id := change.GetNodeId()
		if connected[id] == 0 {
			return fmt.Errorf("%w: node %d is not connected", drive.ErrChangePending, replicaid.Member(id))
		}
		i := slices.IndexFunc(s.Members, func(m apply.Member) bool { return m.ID == id })
		if i < 0 {
			m, _ := now.Member(id)
			i, s.Members = len(s.Members), append(s.Members, m)
		}
		s.Members[i].ID, s.Members[i].Incarnation = id, connected[id]
	}
	return nil
}
