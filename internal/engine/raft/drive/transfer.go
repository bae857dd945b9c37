package drive

import (
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// transferBackoffs limits how often a leader gives up the leadership because its disk is full, its state machine hangs or its
// entries are blocked, and how often a corrupt replica requests the transfer of a snapshot.
type transferBackoffs struct{ full, hung, blocked, rebuild TransferBackoff }

// TransferBackoff allows the next transfer at tick until. pause is the backoff after that one, in ticks.
type TransferBackoff struct{ until, pause int64 }

// The backoff, in election timeouts, starts at retryTimeouts and doubles up to backoffMaxTimeouts. The leadership may
// come back because the next leader is no better off: its disk may fill up too, and a
// command that hangs one state machine may hang all. It must not circle then, because each election uses up more of the
// remaining space. After a transfer that no node accepted the wait is retryTimeouts, which leaves time for a change of
// the membership.
const (
	backoffMaxTimeouts = 60
	retryTimeouts      = 5
)

// Allows reports whether a transfer may start at tick now.
func (s *TransferBackoff) Allows(now int64) bool { return now >= s.until }

// Start starts the backoff for a transfer at tick now.
func (s *TransferBackoff) Start(now, timeout int64) {
	if s.pause == 0 || now-s.until > backoffMaxTimeouts*timeout {
		s.pause = retryTimeouts * timeout
	}
	s.until = now + s.pause
	s.pause = min(2*s.pause, backoffMaxTimeouts*timeout)
}

// transferIfUnhealthy transfers the leadership when this node's disk hangs or is full, or its state machine hangs or is outvoted.
// Only the leader accepts and answers commands, so another member may be able to keep the group serving.
//
// Package slow does not make the check for a stalled disk redundant: it needs several seconds of samples, and reports from peers.
func (d *Driver) transferIfUnhealthy(diskHangs bool) {
	now, why, again := d.Node.Peers.Ticks(), "disk stalled", (*TransferBackoff)(nil)
	handOver := func() uint64 { return d.transferToAvailable(d.core.RankAvoiding(d.Node.Peers.AvoidsLeading)) }
	switch {
	case d.backoffs.blocked.Allows(now) && d.cannotReplicate():
		d.stepDown()
		return
	case diskHangs:
		handOver = d.transferToFasterDisk
	case d.IsOutvoted():
		why = "replica diverged from a quorum"
	case d.Node.Disk.RejectsWrites() && now >= d.backoffs.full.until:
		why, again, handOver = "the disk is full", &d.backoffs.full, d.transferToMoreSpace
	case now >= d.backoffs.hung.until && d.Applier.StalledFor() != 0:
		why, again = "state machine stalled", &d.backoffs.hung
	default:
		return
	}
	to := handOver()
	if to == 0 {
		return
	}
	if again != nil {
		again.Start(now, int64(d.Node.ElectionTicks))
	}
	d.Logger.Warn(why+": transferring leadership", "to", to)
}

// transferToAvailable starts a transfer to the voter with the highest rank, and returns its ID, or 0 if there is none. Members that
// hold a permit for a blocking snapshot rank last, because they would probably decline.
func (d *Driver) transferToAvailable(rank func(id uint64) uint64) (to uint64) {
	permits, now := d.permits(), d.Node.Peers.Ticks()
	return d.core.HandOverTo(func(id uint64) uint64 {
		switch r := rank(id); {
		case r == 0:
			return 0
		case now < permits.expiresAt[id]:
			return 1
		default:
			return r + 1
		}
	})
}

// stuckSyncs is after how many times SyncTimeout a leader transfers the leadership even if no majority has faster
// disks.
const stuckSyncs = 5

// transferToFasterDisk transfers leadership to a member whose recent fsyncs took at most half as long as the one that hangs here, and
// returns it; 0 when the leader stays. The others must have a majority of such disks. Otherwise every commit needs a slow disk
// whoever leads, and so does the election, which fails again and again when an fsync outlasts an election timeout.
//
// That majority is not required forever: the others may have committed a change of the membership that this node cannot apply.
func (d *Driver) transferToFasterDisk() (to uint64) {
	n := d.Node
	syncing := time.Duration(n.Disk.syncing.Load())
	isBetter := func(id uint64) bool { return n.Peers.SyncsWithin(id, syncing/2) }
	if syncing < stuckSyncs*n.SyncTimeout && !IsQuorum(d.core.Members(), isBetter) {
		return 0
	}
	return d.transferToAvailable(func(id uint64) uint64 {
		if isBetter(id) {
			return 1
		}
		return 0
	})
}

// declinesTransfer reports whether m transfers the leadership to this node while its state machine is writing a snapshot, is
// being rebuilt, is outvoted, is waiting for disk space, or may hang too.
func (d *Driver) declinesTransfer(m *pb.Message) bool {
	return m.GetType() == pb.MsgTimeoutNow &&
		(d.isUnfitToLead() || d.Applier.IsPaused() || d.Applier.stalledTicks() > int64(stallTimeouts*d.Node.ElectionTicks/2))
}

// transferWaiter is a caller that waits for the end of a leadership transfer.
type transferWaiter struct {
	to   uint64
	done func(error)
}

// Transfer hands the leadership to a voter. end is called once, with nil when the voter leads.
func (d *Driver) Transfer(to uint64, end func(error)) bool {
	return d.Do(func(r *replica.Replica) {
		if err := r.Transfer(to); err != nil {
			end(FromCore(err))
			return
		}
		d.transfers = append(d.transfers, transferWaiter{to, end})
	})
}

// TransferToBest is like Transfer, but chooses among candidates as a drain does.
func (d *Driver) TransferToBest(candidates []uint64, end func(error)) bool {
	return d.Do(func(r *replica.Replica) {
		rank := r.RankAvoiding(d.Node.Peers.AvoidsLeading)
		to := r.HandOverTo(func(id uint64) uint64 {
			if !slices.Contains(candidates, id) {
				return 0
			}
			return rank(id)
		})
		if to == 0 {
			end(fmt.Errorf("%w: no candidate can take over now", ErrTransferFailed))
			return
		}

		d.transfers = append(d.transfers, transferWaiter{to, end})
	})
}

// finishTransfer tells the callers how a transfer has ended.
func (d *Driver) finishTransfer(ended *replica.TransferResult) {
	if d.IsLeader() { // the transfer has failed
		retry := d.Node.Peers.Ticks() + int64(retryTimeouts*d.Node.ElectionTicks)
		d.backoffs.full.until, d.backoffs.hung.until = min(d.backoffs.full.until, retry), min(d.backoffs.hung.until, retry)
	}
	for _, w := range d.transfers {
		switch {
		case w.to != ended.To:
			w.done(fmt.Errorf("%w: the transfer in progress was to node %d", ErrTransferFailed, replicaid.Member(ended.To)))
		case ended.Err != nil:
			w.done(FromCore(ended.Err))
		default:
			w.done(nil)
		}
	}
	d.transfers = nil
}
