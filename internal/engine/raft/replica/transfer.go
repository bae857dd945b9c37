package replica

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// Errors of a leadership transfer.
var (
	// ErrTransferPending: another transfer is in progress, or Ready has not returned its result yet. It is also
	// returned if the target is not known as a voter and the leader has not applied an entry of its term: an
	// unapplied change may make the target one.
	ErrTransferPending = errors.New("replica: a leadership transfer is in progress")
	// ErrTransferTarget: the target has no vote, or leads already.
	ErrTransferTarget = errors.New("replica: invalid leadership transfer target")
	// ErrTransferFailed: the target did not take over.
	ErrTransferFailed = errors.New("replica: the transfer target did not become leader")
)

// TransferResult says how a leadership transfer ended: Err is nil when To leads.
type TransferResult struct {
	To  uint64
	Err error
}

// transfer is the leadership transfer in progress; to is 0 when there is none.
type transfer struct {
	to     uint64
	ticks  int
	failed uint64 // the target of the previous transfer if that failed, else 0
}

// Transfer asks a voter to take over the leadership. It returns an error if the transfer cannot start. Otherwise the
// result comes in Ready.Transferred within two election timeouts. Commands wait meanwhile.
func (r *Replica) Transfer(to uint64) error {
	status := r.rn.BasicStatus()
	if status.RaftState != raft.StateLeader {
		return ErrNotLeader
	}
	if r.transfer.to != raft.None || status.LeadTransferee != raft.None || r.out.Transferred != nil {
		return ErrTransferPending
	}
	votes := slices.Contains(r.members.state.GetVoters(), to)
	if !votes && r.members.applied.term != status.GetTerm() {
		return ErrTransferPending
	}
	if !votes || to == r.config.ID {
		return fmt.Errorf("%w: node %d", ErrTransferTarget, replicaid.Member(to))
	}
	r.transfer.to, r.transfer.ticks = to, 0
	r.reads.revoke()
	r.rn.TransferLeader(to)
	return nil
}

// HandOver starts a transfer to the voter that lags least, and returns that voter. It returns 0 if this replica does
// not lead or no member can take over now. Among equals it picks the next id after its own, so members that all want
// to hand over try each other in turn. After a failed transfer it picks the next id after the failed target.
func (r *Replica) HandOver() (to uint64) { return r.HandOverTo(func(uint64) uint64 { return 1 }) }

// HandOverAvoiding is HandOver, but prefers the voters for which avoid is false, as RankAvoiding says.
func (r *Replica) HandOverAvoiding(avoid func(id uint64) bool) (to uint64) {
	return r.HandOverTo(r.RankAvoiding(avoid))
}

// RankAvoiding returns ranks for HandOverTo: 2 for the voters for which avoid is false, else 1. Commands wait during a transfer, so
// that preference holds only for voters that have all committed entries, and not after a failed transfer.
func (r *Replica) RankAvoiding(avoid func(id uint64) bool) func(id uint64) uint64 {
	commit := r.rn.BasicStatus().GetCommit()
	return func(id uint64) uint64 {
		if reached, _ := r.MatchIndex(id); avoid(id) || reached < commit || r.transfer.failed != raft.None {
			return 1
		}
		return 2
	}
}

// HandOverTo is HandOver with ranks; rank 0 excludes a voter. The smallest apply backlog decides, then the highest rank, then the lag.
func (r *Replica) HandOverTo(rank func(id uint64) uint64) (to uint64) {
	top, best, after := uint64(0), uint64(0), cmp.Or(r.transfer.failed, r.config.ID)+1
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == r.config.ID || !slices.Contains(r.members.state.GetVoters(), id) || !p.RecentActive ||
			p.State == tracker.StateSnapshot {
			return
		}
		if r.config.IsStopping != nil && r.config.IsStopping(id) {
			return
		}
		its := rank(id)
		order := cmp.Or(cmp.Compare(r.backlogClass(to), r.backlogClass(id)), cmp.Compare(its, top), cmp.Compare(p.Match, best),
			cmp.Compare(to-after, id-after)) // ids wrap around
		if its != 0 && (to == raft.None || order > 0) {
			to, top, best = id, its, p.Match
		}
	})
	if to == 0 || r.Transfer(to) != nil {
		return 0
	}
	return to
}

// tickTransfer counts the age of the latest transfer.
func (r *Replica) tickTransfer() {
	r.transfer.ticks++
	if r.transfer.to != raft.None {
		r.repeatTimeoutNow()
		r.checkTransferEnd()
	}
}

// repeatTimeoutNow sends MsgTimeoutNow again. The target ignores that message while it has an unapplied membership change or
// snapshot, and commands would then wait until the transfer times out.
//
// This is safe because raft itself repeats the message under the same conditions, but only in reaction to an append response.
func (r *Replica) repeatTimeoutNow() {
	status, to := r.rn.BasicStatus(), r.transfer.to
	isTransferring := status.RaftState == raft.StateLeader && status.LeadTransferee == to
	hasGivenUpLease := r.forcedTerm == status.GetTerm()
	if match, _ := r.MatchIndex(to); isTransferring && hasGivenUpLease && match == r.last {
		r.out.Messages = append(r.out.Messages, &pb.Message{Type: pb.MsgTimeoutNow.Enum(),
			From: new(r.config.ID), To: new(to), Term: new(status.GetTerm())})
	}
}

// checkTransferEnd reports the result of the transfer in progress once there is one: another node leads, raft has
// aborted the transfer, or there is no leader two election timeouts after its start.
func (r *Replica) checkTransferEnd() {
	to := r.transfer.to
	if to == raft.None {
		return
	}
	end := &TransferResult{To: to}
	status := r.rn.BasicStatus()
	switch leader := status.Lead; {
	case leader == to:
	case status.RaftState == raft.StateLeader && status.LeadTransferee == to:
		return
	case leader == r.config.ID:
		end.Err = fmt.Errorf("%w: node %d did not respond within an election timeout",
			ErrTransferFailed, replicaid.Member(to))
	case leader != raft.None:
		end.Err = fmt.Errorf("%w: the leader is node %d", ErrTransferFailed, replicaid.Member(leader))
	case r.transfer.ticks >= 2*r.config.ElectionTicks:
		end.Err = fmt.Errorf("%w: there is no leader", ErrTransferFailed)
	default:
		return
	}
	r.transfer.to, r.transfer.failed, r.out.Transferred = raft.None, raft.None, end
	if end.Err != nil {
		r.transfer.failed = to
	}
}

// StepDown makes a leader a follower in the same term, unless it is the only voter. Unlike a transfer, it needs no peer that has the
// whole log.
//
// Raft has no such call, so StepDown runs its quorum check twice: the first marks all peers as inactive, and the second fails. That
// is safe, because raft does the same if no response arrives between two checks, and its safety depends on no timer. The term, vote
// and log stay, and the lease ends with the role (see leased).
func (r *Replica) StepDown() {
	for range 2 {
		// RawNode accepts a local message only from a storage thread. A follower ignores this one.
		_ = r.rn.Step(&pb.Message{Type: pb.MsgCheckQuorum.Enum(), From: new(raft.LocalAppendThread)})
	}
}
