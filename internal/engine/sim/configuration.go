package sim

import (
	"errors"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// An independent model of raft's configurations: how a change in the log alters the members (thesis
// chapter 4), and what a majority of them is.

// configuration is the members from an index of the log on.
type configuration struct {
	index      uint64
	state      *pb.ConfState
	membership *apply.Membership // nil for a configuration that is not committed
}

// changed applies a change entry to a configuration. It returns an error if every replica must refuse
// the change.
func changed(now *pb.ConfState, data []byte) (*pb.ConfState, error) {
	var c pb.ConfChangeV2
	if err := proto.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	next := &pb.ConfState{
		Voters:         slices.Clone(now.GetVoters()),
		Learners:       slices.Clone(now.GetLearners()),
		VotersOutgoing: slices.Clone(now.GetVotersOutgoing()),
		LearnersNext:   slices.Clone(now.GetLearnersNext()),
	}
	isJoint := len(now.GetVotersOutgoing()) > 0
	if len(c.GetChanges()) == 0 && c.GetTransition() == pb.ConfChangeTransitionAuto {
		if !isJoint {
			return nil, errors.New("nothing to leave")
		}
		next.Learners = union(next.Learners, next.LearnersNext)
		next.VotersOutgoing, next.LearnersNext = nil, nil
		return next, nil
	}
	if isJoint {
		return nil, errors.New("the change before is not complete")
	}
	if len(c.GetChanges()) > 1 || c.GetTransition() != pb.ConfChangeTransitionAuto {
		next.VotersOutgoing = slices.Clone(now.GetVoters())
		next.AutoLeave = new(c.GetTransition() != pb.ConfChangeTransitionJointExplicit)
	}
	for _, single := range c.GetChanges() {
		changeOne(next, single)
	}
	if len(next.Voters) == 0 {
		return nil, errors.New("no voter is left")
	}
	return next, nil
}

func changeOne(s *pb.ConfState, single *pb.ConfChangeSingle) {
	id := single.GetNodeId()
	isLearner := slices.Contains(s.Learners, id)
	switch single.GetType() {
	case pb.ConfChangeUpdateNode:
		return
	case pb.ConfChangeAddLearnerNode:
		if isLearner {
			return
		}
	}
	for _, list := range []*[]uint64{&s.Voters, &s.Learners, &s.LearnersNext} {
		*list = slices.DeleteFunc(*list, func(x uint64) bool { return x == id })
	}
	switch single.GetType() {
	case pb.ConfChangeAddNode:
		s.Voters = union(s.Voters, []uint64{id})
	case pb.ConfChangeAddLearnerNode:
		if slices.Contains(s.VotersOutgoing, id) {
			s.LearnersNext = union(s.LearnersNext, []uint64{id})
		} else {
			s.Learners = union(s.Learners, []uint64{id})
		}
	}
}

func union(a, b []uint64) []uint64 {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// isSame compares configurations, whatever the order of their lists.
func isSame(a, b *pb.ConfState) bool {
	return isSameSet(a.GetVoters(), b.GetVoters()) &&
		isSameSet(a.GetLearners(), b.GetLearners()) &&
		isSameSet(a.GetVotersOutgoing(), b.GetVotersOutgoing()) &&
		isSameSet(a.GetLearnersNext(), b.GetLearnersNext()) &&
		a.GetAutoLeave() == b.GetAutoLeave()
}

func isSameSet(a, b []uint64) bool {
	return slices.Equal(a, b) || slices.Equal(union(a, nil), union(b, nil))
}

// majority reports whether has is true for a majority of the voters, in both halves of a joint
// configuration.
func majority(s *pb.ConfState, has func(id uint64) bool) bool {
	for _, half := range [][]uint64{s.GetVoters(), s.GetVotersOutgoing()} {
		n := 0
		for _, id := range half {
			if has(id) {
				n++
			}
		}
		if len(half) > 0 && n <= len(half)/2 {
			return false
		}
	}
	return len(s.GetVoters()) > 0
}

// after returns the configuration after the change entry at index: next, or the same members if the
// entry is refused and next is nil.
func (c *configuration) after(index uint64, next *pb.ConfState, data []byte) configuration {
	d := &apply.Membership{Version: index, Members: c.membership.Members, ConfState: c.state}
	if next == nil {
		return configuration{index, c.state, d}
	}
	known := map[uint64]apply.Member{}
	for _, m := range d.Members {
		known[m.ID] = m
	}
	for _, m := range namedIn(data) {
		known[m.ID] = m
	}
	d.Members, d.ConfState = nil, next
	for _, id := range drive.AllIDs(next) {
		if m, ok := known[id]; ok {
			d.Members = append(d.Members, m)
		}
	}
	return configuration{index, next, d}
}

// namedIn returns the members that a change describes.
func namedIn(data []byte) []apply.Member {
	var c pb.ConfChangeV2
	if proto.Unmarshal(data, &c) != nil || len(c.GetContext()) == 0 {
		return nil
	}
	members, _ := apply.ParseMembers(c.GetContext())
	return members
}

// now is the newest configuration that is committed.
func (o *groupOracle) now() *configuration { return &o.configs[len(o.configs)-1] }

// configAt is the configuration after an entry.
func (o *groupOracle) configAt(index uint64) *configuration {
	for i := len(o.configs) - 1; i > 0; i-- {
		if o.configs[i].index <= index {
			return &o.configs[i]
		}
	}
	return &o.configs[0]
}

// possible returns the configurations that some member may be using:
//
//   - the newest committed one;
//   - earlier ones that a member may still fall back to after a crash;
//   - the next ones, whose change is in some log;
//   - those after a change that was requested and is not proposed yet.
func (o *groupOracle) possible() (list []*pb.ConfState) {
	var known []configuration
	for i := len(o.configs) - 1; i >= 0; i-- {
		known = append(known, o.configs[i])
		if o.isSettled(&o.configs[i]) {
			break
		}
	}
	for _, h := range o.w.hosts {
		views := []*logView{h.promised[o.id]}
		if h.proc != nil && h.proc.opened {
			views = append(views, h.proc.group(o.id).handed)
		}
		for _, v := range views {
			known = o.pending(known, v)
		}
		attempted, _ := h.attempted(o.id) // a process that has died may have written these
		for _, index := range slices.Sorted(maps.Keys(attempted)) {
			known = o.pending(known, &logView{base: index - 1, entries: []entryID{attempted[index]}})
		}
	}
	for _, c := range o.awaited(known) {
		list = append(list, c.state)
	}
	return append(list, o.possibleSwaps()...)
}

// awaited adds the configurations that would follow from changes that were requested and have not ended.
// A leader polls the members before it proposes a change, so until then the change is in no log, and the
// members that have answered may break a moment later.
func (o *groupOracle) awaited(known []configuration) []configuration {
	for _, c := range o.asked {
		if c.ended || c.index != 0 || c.at.p.isSilent() {
			continue
		}
		for _, k := range known {
			if c.version != 0 && c.version != k.index {
				continue
			}
			if next, err := changed(k.state, c.data); err == nil {
				known = append(known, configuration{index: unknownIndex, state: next})
			}
		}
	}
	return known
}

// unknownIndex is the index of a configuration that is in no log, so no change is based on that version.
const unknownIndex = ^uint64(0)

// isSettled reports whether every voter has stored that a configuration is committed. A change takes
// effect when it is applied, so a member that has not stored this falls back to an older configuration
// after a crash.
func (o *groupOracle) isSettled(c *configuration) bool {
	for _, id := range c.state.GetVoters() {
		h := o.w.host(id)
		v := h.promised[o.id]
		if !h.lost && h.replicaID == id && c.index >= firstIndex && (v == nil || max(v.state.Commit, v.base) < c.index) {
			return false
		}
	}
	return true
}

// pending adds the configurations from the uncommitted end of a log.
func (o *groupOracle) pending(known []configuration, v *logView) []configuration {
	if v == nil {
		return known
	}
	for index := max(o.last(), v.base) + 1; index <= v.last(); index++ {
		id, _ := v.at(index)
		p, ok := o.data[indexTerm{index, id.term}]
		if !ok || p.kind == pb.EntryNormal {
			continue
		}
		if next, err := changed(o.now().state, p.data); err == nil {
			known = append(known, configuration{index: index, state: next})
		}
	}
	return known
}

// holds reports whether, in every configuration that may be in force, has is true for a majority of the
// voters in their present replicas.
func (w *world) holds(has func(h *host, group uint64) bool) bool {
	for _, o := range w.oracle.groups {
		for _, s := range o.possible() {
			if !majority(s, func(id uint64) bool { h := w.host(id); return h.replicaID == id && has(h, o.id) }) {
				return false
			}
		}
	}
	return true
}
