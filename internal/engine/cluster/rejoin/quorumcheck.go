package rejoin

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// quorumCheck queries all peers, one group at a time, to confirm that each group has a quorum without this node's log.
//
// A group that no peer runs fails the quorum check: this node may be its only voter.
type quorumCheck struct {
	groups    []uint64
	confirmed int // the number of groups confirmed so far; groups[confirmed] is being queried
	attempts  int // failed attempts for the current group
	// membershipHasOldIncarnation is true if the membership of groups[0] has this log's incarnation.
	membershipHasOldIncarnation bool

	pending   int                               // requests without a response
	reports   map[uint64]membership.GroupReport // by peer
	isRemoved bool                              // a peer reports that the group was removed
	isUnused  bool                              // a peer does not run the group
}

// quorumCheckAttempts is how often a group may fail before the results for the other groups count as out of date.
const quorumCheckAttempts = 8

func (s *quorumCheck) isComplete() bool { return s.confirmed == len(s.groups) }

func (r *Rejoin) startQuorumCheck(groups []uint64) {
	r.quorumCheck = &quorumCheck{groups: groups}
	r.continueQuorumCheck()
}

// continueQuorumCheck asks about the next group, unless responses are pending.
func (r *Rejoin) continueQuorumCheck() {
	s := r.quorumCheck
	if s == nil || s.pending > 0 || s.isComplete() {
		return
	}
	peers := slices.Sorted(slices.Values(r.peers()))
	s.pending, s.reports, s.isRemoved, s.isUnused = len(peers), map[uint64]membership.GroupReport{}, false, false
	for _, peer := range peers {
		r.request(Request{GroupRequest: membership.GroupRequest{Kind: membership.Inspect, Peer: peer, Group: s.groups[s.confirmed]}, quorumCheck: s})
	}
	if len(peers) == 0 {
		r.evaluateGroup()
	}
}

func (r *Rejoin) handleQuorumCheckResponse(response *Response) {
	s := response.quorumCheck
	s.isRemoved = s.isRemoved || response.Report.IsRemoved
	s.isUnused = s.isUnused || errors.Is(response.Err, drive.ErrGroupNotRunning)
	if response.Err == nil {
		s.reports[response.Peer] = response.Report
	}
	s.pending--
	if s.pending == 0 && s == r.quorumCheck {
		r.evaluateGroup()
	}
}

// evaluateGroup evaluates the reports on one group. If the group still needs this log, the next round queries it again.
func (r *Rejoin) evaluateGroup() {
	n, s := r.node, r.quorumCheck
	group, newest := s.groups[s.confirmed], &apply.Membership{}
	for _, peer := range slices.Sorted(maps.Keys(s.reports)) {
		if m := s.reports[peer].Membership; m.Version > newest.Version {
			newest = m
		}
	}
	followsAnother := func(id uint64) bool {
		leader := s.reports[id].Leader
		return leader != 0 && !replicaid.Same(leader, n.Member)
	}
	canSpare := drive.IsQuorum(newest.ConfState, followsAnother)
	if n.Retirement() == nil {
		// An intact log is needed for as long as the group lists it. A learner's promotion may be committed, and not applied yet.
		canSpare = canSpare && !drive.IsMember(newest.ConfState, n.ID()) && newest.Version >= n.appliedVersion(group)
	}
	if canSpare || s.isRemoved {
		if self, _ := newest.Member(n.ID()); s.confirmed == 0 {
			s.membershipHasOldIncarnation = self.Incarnation == n.WAL().Identity().Incarnation
		}
		s.confirmed, s.attempts = s.confirmed+1, 0
		r.continueQuorumCheck()
		return
	}
	s.attempts++
	if s.attempts == quorumCheckAttempts {
		s.confirmed, s.attempts = 0, 0
	}
	reason := "no member responds"
	if newest.ConfState != nil {
		silent := slices.DeleteFunc(drive.OtherVoters(newest.ConfState, n.ID()), followsAnother)
		reason = "no other leader is reported by nodes " + listMembers(silent)
	} else if s.isUnused {
		reason = "no reachable member runs the group; if a stopped node has it, start that node; otherwise this may be its only " +
			"log: to abandon the group, keep a copy of the data, and start the node with an empty data directory"
	}
	if n.Retirement() != nil {
		r.setWaitReason(fmt.Sprintf("the log is kept until group %d has a quorum without this node (%s)", group, reason))
	}
}
