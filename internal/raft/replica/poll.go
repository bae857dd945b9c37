package replica

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// poll asks the members, before a change is proposed, whether they are there now. What raft knows of
// them is too old for that: of a member that died a moment ago it believes for up to two election
// timeouts that it answers.
//
// A poll is a round of heartbeats of its own, marked in their context, which comes back with the
// answers. It begins when nothing else stands in the way of the waiting change, and ends with whatever
// comes in its way, so all that counts was answered after that moment. All are asked again, in the
// same poll, with each heartbeat interval: a message may be lost, and a member that has answered may be gone. An
// answer counts for two intervals from when it came, so the majority is one of about the same time.
// How long an answer was on its way does not matter: members may be far away.
//
// The answer leaves when the member's log is durable (mustBeDurable). A member whose disk hangs answers all other
// heartbeats, and commits nothing. It has longer to answer than a silent member.
//
// To the members such a heartbeat is one of raft's: it comes from the leader of its term, and its commit index is at
// most what the member has acknowledged. Raft does not see the mark of the answer. A poll only decides whether a change
// is proposed, so a wrong result may cost a group its quorum, but no committed entry.
//
// The change ends with the leadership, so a poll never outlives its term. An id is not used twice in a
// life of a node, and no node leads in one term in two lives: an answer counts by its id and its term.
type poll struct {
	id       uint64 // with pollMark; 0 = none is under way
	term     uint64
	asked    bool           // in this heartbeat interval
	own      bool           // this replica is to answer too
	answered map[uint64]int // when the newest answer of a member came, as members.silence
	heard    map[uint64]int // when a member answered any heartbeat last, as members.silence
}

// slowTimeouts is for how many election timeouts a poll waits for members whose disks are slow. A sync that
// takes one does not count as hung yet, and an answer may have two to wait for: the one under way, and
// its own. With one timeout most changes fail when a sync takes half of it, with three nearly all succeed.
const slowTimeouts = 3

// errSlowDisks is an ErrNoQuorum that would be none if the members that are there answered.
var errSlowDisks = fmt.Errorf("%w in time", ErrNoQuorum)

// pollMark sets the ids of polls apart from what raft writes into the context of a heartbeat, the
// position of a read round, which it counts from 1 in each term.
const pollMark = 1 << 63

// pollID returns the id in the context of a heartbeat or its answer, 0 when it has none of a poll.
func pollID(m *pb.Message) uint64 {
	if len(m.GetContext()) != 8 {
		return 0
	}
	if id := binary.LittleEndian.Uint64(m.GetContext()); id&pollMark != 0 {
		return id
	}
	return 0
}

// askMembers begins the poll of the waiting change, or goes on with it.
func (r *Replica) askMembers() {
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
		// The commit index is as in every heartbeat: the gate of a member that has lost its log
		// refuses it, and so does not answer.
		r.out.Messages = append(r.out.Messages, &pb.Message{Type: pb.MsgHeartbeat.Enum(),
			From: new(r.config.ID), To: new(id), Term: new(p.term), Context: readID(p.id),
			Commit: new(min(at.Match, status.GetCommit()))})
	})
}

// answerSelf has the leader answer its own poll when its log is durable, like every other member.
func (r *Replica) answerSelf(out *Ready) {
	if p := &r.members.poll; p.own {
		p.own = false
		sendDurably([]*pb.Message{{Type: pb.MsgHeartbeatResp.Enum(), From: new(r.config.ID),
			To: new(r.config.ID), Term: new(p.term), Context: readID(p.id)}}, out)
	}
}

// takeAnswer notes the answer to a poll and hides from raft that it is one: raft would take the id for
// the position of a read round, and every read for confirmed.
func (r *Replica) takeAnswer(m *pb.Message) {
	if m.GetType() != pb.MsgHeartbeatResp {
		return
	}
	if p := &r.members.poll; p.id != 0 && m.GetTerm() == p.term {
		p.heard[m.GetFrom()] = r.members.silence
	}
	id := pollID(m)
	if id == 0 {
		return
	}
	m.Context = nil
	if p := &r.members.poll; id == p.id && m.GetTerm() == p.term {
		p.answered[m.GetFrom()] = r.members.silence
	}
}

// checkAnswers refuses a change for want of a quorum, and says so if only answers of new voters are missing.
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

// checkQuorum refuses a change when its entry, or what comes after it, could not be committed: each
// half of the configurations before and after it needs a majority of members that answer.
func (r *Replica) checkQuorum(answers func(id uint64) bool, configs ...tracker.Config) error {
	for _, c := range configs {
		for _, half := range c.Voters {
			missing := slices.DeleteFunc(half.Slice(), answers)
			if len(half) == 0 || 2*len(missing) < len(half) {
				continue
			}
			silent := slices.DeleteFunc(slices.Clone(missing), r.isThere)
			if 2*len(silent) >= len(half) {
				return fmt.Errorf("%w: of the voters %v these are silent: %v", ErrNoQuorum,
					lifeid.Members(half.Slice()), lifeid.Members(silent))
			}
			slow := slices.DeleteFunc(missing, func(id uint64) bool { return !r.isThere(id) })
			return fmt.Errorf("%w: of the voters %v these are silent: %v, and these answer, but cannot vote now: %v "+
				"(their disks are slow, or they have no log yet)", errSlowDisks, lifeid.Members(half.Slice()), lifeid.Members(silent),
				lifeid.Members(slow))
		}
	}
	return nil
}

// hasAnswered reports whether an answer of a member to the poll counts.
func (r *Replica) hasAnswered(id uint64) bool {
	at, ok := r.members.poll.answered[id]
	return ok && r.members.silence-at < 2*r.config.HeartbeatTicks
}

// isThere reports whether a member that has not answered the poll answers other heartbeats.
func (r *Replica) isThere(id uint64) bool {
	at, ok := r.members.poll.heard[id]
	return id == r.config.ID || ok && r.members.silence-at <= 2*r.config.HeartbeatTicks
}
