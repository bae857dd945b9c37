package replica

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/raft/replicaid"
)

// poll checks that the members are up right before a change is proposed. Raft's own knowledge is too old for that: it
// considers a dead member active for up to two election timeouts.
//
// A poll is an extra round of heartbeats with a mark in their context, which the responses echo. It starts when
// nothing else blocks the waiting change and is dropped as soon as something does, so only answers after that moment
// count. The leader repeats the heartbeats, with the same id, every heartbeat interval: a message may be lost, and a
// member that has answered may have died. An answer counts for two intervals after it arrives, so the majority was up
// at about the same time. How long the answer travelled does not matter, because members may be far away.
//
// A member answers when its log is durable (mustBeDurable), because a member whose disk hangs still answers ordinary
// heartbeats but cannot commit anything. The leader waits longer for such a member than for a silent one.
//
// To the members a poll is an ordinary heartbeat: it comes from the leader of its term, and its commit index is at
// most what the member has acknowledged. The leader removes the mark before raft sees the response. A poll only
// decides whether a change is proposed, so a wrong result can cost a group its quorum, but no committed entry.
//
// The waiting change fails when the leadership ends, so a poll never outlives its term. No id is used twice in a run
// of a node, and no node leads the same term in two runs. So id and term identify the poll that an answer belongs to.
type poll struct {
	id       uint64 // with pollMark; 0 = none is under way
	term     uint64
	asked    bool           // in this heartbeat interval
	own      bool           // the leader's own answer is still to be queued; see respondToOwnPoll
	answered map[uint64]int // when each member last answered the poll, in members.pollTicks
	heard    map[uint64]int // when each member last answered any heartbeat, in members.pollTicks
}

// slowTimeouts is for how many election timeouts a poll waits for members with slow disks. A sync may take an
// election timeout without counting as hung, and an answer may wait for two syncs: the one in progress, and its own.
// When a sync takes half an election timeout, most changes fail with a limit of one, and nearly all succeed with
// three.
const slowTimeouts = 3

// errSlowDisks is the ErrNoQuorum for a majority that answers heartbeats but has not answered the poll.
var errSlowDisks = fmt.Errorf("%w in time", ErrNoQuorum)

// pollMark distinguishes the id of a poll from raft's own heartbeat context, the number of a read round, which starts
// at 1 in each term.
const pollMark = 1 << 63

// pollID returns the id in the context of a heartbeat or its answer, or 0 if the message is not part of a poll.
func pollID(m *pb.Message) uint64 {
	if len(m.GetContext()) != 8 {
		return 0
	}
	if id := binary.LittleEndian.Uint64(m.GetContext()); id&pollMark != 0 {
		return id
	}
	return 0
}

// sendPoll sends the heartbeats of the poll, at most once per heartbeat interval. The first call starts the poll.
func (r *Replica) sendPoll() {
	p := &r.members.poll
	if p.asked {
		return
	}
	status := r.rn.BasicStatus()
	if p.id == 0 {
		r.members.polls++
		*p = poll{id: pollMark | r.members.polls, term: status.GetTerm(),
			answered: map[uint64]int{}, heard: map[uint64]int{}}
	}
	p.asked, p.own = true, true
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, at tracker.Progress) {
		if id == r.config.ID {
			return
		}
		// The commit index is that of an ordinary heartbeat. A member that has lost its log refuses it (see admit),
		// and so does not answer.
		r.out.Messages = append(r.out.Messages, &pb.Message{Type: pb.MsgHeartbeat.Enum(),
			From: new(r.config.ID), To: new(id), Term: new(p.term), Context: readID(p.id),
			Commit: new(min(at.Match, status.GetCommit()))})
	})
}

// respondToOwnPoll has the leader answer its own poll when its log is durable, like every other member.
func (r *Replica) respondToOwnPoll(out *Ready) {
	if p := &r.members.poll; p.own {
		p.own = false
		sendAfterSync([]*pb.Message{{Type: pb.MsgHeartbeatResp.Enum(), From: new(r.config.ID),
			To: new(r.config.ID), Term: new(p.term), Context: readID(p.id)}}, out)
	}
}

// recordPollResponse records a heartbeat response for the poll, and removes the poll's mark from it. Raft would read
// the id as the number of a read round, and confirm every pending read.
func (r *Replica) recordPollResponse(m *pb.Message) {
	if m.GetType() != pb.MsgHeartbeatResp {
		return
	}
	if p := &r.members.poll; p.id != 0 && m.GetTerm() == p.term {
		p.heard[m.GetFrom()] = r.members.pollTicks
	}
	id := pollID(m)
	if id == 0 {
		return
	}
	m.Context = nil
	if p := &r.members.poll; id == p.id && m.GetTerm() == p.term {
		p.answered[m.GetFrom()] = r.members.pollTicks
	}
}

// checkAnswers returns ErrNoQuorum if too few members have answered the poll, with ErrNewVoters if theirs would suffice.
func (r *Replica) checkAnswers(now, next tracker.Config) error {
	err := r.checkQuorum(r.hasAnswered, now, next)
	if err == nil {
		return nil
	}
	newOrThere := func(id uint64) bool { return !isVoter(r.members.state, id) || r.hasAnswered(id) }
	if r.checkQuorum(newOrThere, now, next) == nil {
		return fmt.Errorf("%w: %w", ErrNewVoters, err)
	}
	return err
}

// checkQuorum returns an error if the change, or the entries after it, could not be committed. A majority must answer
// in each half of each configuration.
func (r *Replica) checkQuorum(answers func(id uint64) bool, configs ...tracker.Config) error {
	for _, c := range configs {
		for _, half := range c.Voters {
			missing := slices.DeleteFunc(half.Slice(), answers)
			if len(half) == 0 || 2*len(missing) < len(half) {
				continue
			}
			silent := slices.DeleteFunc(slices.Clone(missing), r.isReachable)
			if 2*len(silent) >= len(half) {
				return fmt.Errorf("%w: voters %v, unreachable %v", ErrNoQuorum,
					replicaid.Members(half.Slice()), replicaid.Members(silent))
			}
			slow := slices.DeleteFunc(missing, func(id uint64) bool { return !r.isReachable(id) })
			return fmt.Errorf("%w: voters %v, unreachable %v, reachable but unable to vote %v (slow disk, or no log yet)",
				errSlowDisks, replicaid.Members(half.Slice()), replicaid.Members(silent),
				replicaid.Members(slow))
		}
	}
	return nil
}

// hasAnswered reports whether a member has answered the poll recently enough.
func (r *Replica) hasAnswered(id uint64) bool {
	at, ok := r.members.poll.answered[id]
	return ok && r.members.pollTicks-at < 2*r.config.HeartbeatTicks
}

// isReachable reports whether a member has recently answered any heartbeat.
func (r *Replica) isReachable(id uint64) bool {
	at, ok := r.members.poll.heard[id]
	return id == r.config.ID || ok && r.members.pollTicks-at <= 2*r.config.HeartbeatTicks
}
