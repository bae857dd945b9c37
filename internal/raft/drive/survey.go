package drive

import (
	"errors"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// survey asks all peers, for one group after the other, whether the group can spare this node's log.
//
// A group that no peer runs fails the survey too. This node may be its only voter, and a log that has lost its end cannot tell.
type survey struct {
	groups   []uint64
	passed   int // the number of groups that can spare the log; the next one is being asked about
	attempts int // how often that one has failed
	// knowsLog says that the first of the groups has registered this log's incarnation.
	knowsLog bool

	pending   int                    // requests without a response
	reports   map[uint64]GroupReport // by peer
	isRemoved bool                   // a peer reports that the group was removed
	isUnused  bool                   // a peer does not run the group
}

// surveyAttempts is how often a group may fail before the results for the other groups count as out of date.
const surveyAttempts = 8

func (s *survey) isComplete() bool { return s.passed == len(s.groups) }

func (r *Rejoin) startSurvey(groups []uint64) {
	r.survey = &survey{groups: groups}
	r.continueSurvey()
}

// continueSurvey asks about the next group, unless responses are pending.
func (r *Rejoin) continueSurvey() {
	s := r.survey
	if s == nil || s.pending > 0 || s.isComplete() {
		return
	}
	peers := slices.Sorted(slices.Values(r.node.Network.Peers()))
	s.pending, s.reports, s.isRemoved, s.isUnused = len(peers), map[uint64]GroupReport{}, false, false
	for _, peer := range peers {
		r.request(RejoinRequest{Kind: Inspect, Peer: peer, Group: s.groups[s.passed], survey: s})
	}
	if len(peers) == 0 {
		r.judgeGroup()
	}
}

func (r *Rejoin) handleSurveyResponse(response *RejoinResponse) {
	s := response.survey
	s.isRemoved = s.isRemoved || response.Report.IsRemoved
	s.isUnused = s.isUnused || errors.Is(response.Err, ErrGroupNotRunning)
	if response.Err == nil {
		s.reports[response.Peer] = response.Report
	}
	s.pending--
	if s.pending == 0 && s == r.survey {
		r.judgeGroup()
	}
}

// judgeGroup evaluates the reports on one group. If it cannot spare the log, the next tick asks again.
func (r *Rejoin) judgeGroup() {
	n, s := r.node, r.survey
	group, newest := s.groups[s.passed], &apply.Membership{}
	for _, peer := range sortedKeys(s.reports) {
		if m := s.reports[peer].Membership; m.Version > newest.Version {
			newest = m
		}
	}
	followsAnother := func(id uint64) bool {
		leader := s.reports[id].Leader
		return leader != 0 && !replicaid.Same(leader, n.Member)
	}
	canSpare := IsQuorum(newest.State, followsAnother)
	if n.Retirement() == nil {
		// An intact log is needed for as long as the group lists it. A learner's promotion may be committed, and not applied yet.
		canSpare = canSpare && !IsMember(newest.State, n.ID()) && newest.Version >= n.appliedVersion(group)
	}
	if canSpare || s.isRemoved {
		if self, _ := newest.Member(n.ID()); s.passed == 0 {
			s.knowsLog = self.Incarnation == n.Wal().Identity().Incarnation
		}
		s.passed, s.attempts = s.passed+1, 0
		r.continueSurvey()
		return
	}
	s.attempts++
	if s.attempts == surveyAttempts {
		s.passed, s.attempts = 0, 0
	}
	reason := "no member responds"
	if newest.State != nil {
		silent := slices.DeleteFunc(OtherVoters(newest.State, n.ID()), followsAnother)
		reason = "no response, or no other leader than this member, at " + listMembers(silent)
	} else if s.isUnused {
		reason = "no member that responds runs it: to give up this node's copy of it, start the node with an empty data directory"
	}
	if n.Retirement() != nil {
		r.setWaits(fmt.Sprintf("nothing is changed until group %d has a quorum without this node (%s)", group, reason))
	}
}
