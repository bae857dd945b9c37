package replica

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// poll checks that a quorum is alive immediately before a membership change is proposed. Raft's RecentActive is too
// stale for this purpose: it stays set for up to two election timeouts after a member fails.
//
// A poll is an extra round of heartbeats with a poll ID in the context, which the responses echo. It starts when
// nothing else blocks the change, and is discarded if the change becomes blocked again. The leader resends the
// heartbeats with the same ID every heartbeat interval, because a message may be lost or a member may fail after
// responding. A response is valid for two intervals after it arrives, which shows that the quorum was alive at
// about the same time. Network latency is not limited, because members may be far apart.
//
// A member responds only after an fsync (mustBeDurable). A member with a stalled disk still responds to ordinary
// heartbeats, but cannot help to commit entries. The leader waits longer for such a member than for an unreachable
// one.
//
// Safety: a poll is a valid heartbeat, because it comes from the leader of its term and its commit index does not
// exceed the member's match index. The leader removes the poll ID before passing the response to raft. A poll only
// decides whether a change is proposed, so a wrong result can cost the group its quorum but cannot lose a committed
// entry.
//
// Invariant: the ID and the term identify a poll uniquely. The change fails when leadership is lost, so a poll
// never outlives its term. A process never reuses an ID, and a node is never leader in the same term after a
// restart.
type poll struct {
	// id includes pollMark. It is 0 if no poll is in progress.
	id   uint64
	term uint64
	// asked is set if the poll was already sent in this heartbeat interval.
	asked bool
	// own is set until the leader has queued its own response; see respondToOwnPoll.
	own bool
	// answered records each member's last response to the poll, as a value of members.pollTicks.
	answered map[uint64]int
	// heard records each member's last response to any heartbeat, in the same unit.
	heard map[uint64]int
}

// slowTimeouts is the number of election timeouts that a poll waits for members with slow disks. An fsync may take
// an election timeout without counting as stalled, and a response may wait for two fsyncs: the one in progress and
// its own. With fsyncs of half an election timeout, most changes fail at a limit of one, and nearly all succeed at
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
		// Use the commit index of an ordinary heartbeat. A member that has lost its log rejects the message (see validate)
		// and does not respond.
		r.out.Messages = append(r.out.Messages, &pb.Message{Type: pb.MsgHeartbeat.Enum(),
			From: new(r.config.ID), To: new(id), Term: new(p.term), Context: readID(p.id),
			Commit: new(min(at.Match, status.GetCommit()))})
	})
}

// respondToOwnPoll queues the leader's response to its own poll. As on other members, the response waits for an
// fsync.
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

// checkPollResponses returns ErrNoQuorum if too few members have answered the poll, with ErrNewVoters if theirs would suffice.
func (r *Replica) checkPollResponses(now, next tracker.Config) error {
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
	isRecent := ok && r.members.pollTicks-at <= 2*r.config.HeartbeatTicks
	return id == r.config.ID || isRecent
}
