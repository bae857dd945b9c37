package drive

import (
	"fmt"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/internal/raft/replica"
)

// transferBackoffs says when a leader may hand over again for want of room, or for a state machine that hangs.
type transferBackoffs struct{ full, hung transferBackoff }

// transferBackoff is the time between two hand-overs for one reason, in ticks.
type transferBackoff struct{ until, pause int64 }

// At first retryTimeouts election timeouts lie between two times that a leader hands over for want of room, or for a state
// machine that does not return: the leadership may come back because the next leader is no better off. Each time it is twice
// as long, up to backoffMaxTimeouts: when no disk has any room the leadership must not go round and fill what is left, and what one
// machine hangs on, all may. After a time that no node took over it is retryTimeouts again, which leaves time for a change of
// the membership.
const (
	backoffMaxTimeouts = 60
	retryTimeouts      = 5
)

// begin notes that the leadership is handed over now.
func (s *transferBackoff) begin(now, timeout int64) {
	if s.pause == 0 || now-s.until > backoffMaxTimeouts*timeout {
		s.pause = retryTimeouts * timeout
	}
	s.until = now + s.pause
	s.pause = min(2*s.pause, backoffMaxTimeouts*timeout)
}

// handOver hands the leadership over when the disk of this node hangs or has no room, or its state machine hangs: the
// others may be better off, and only the leader refuses commands, or answers them.
func (d *Driver) handOver(diskHangs bool) {
	now, why, again := d.Node.Peers.Ticks(), "the disk hangs", (*transferBackoff)(nil)
	handOver := d.core.HandOver
	switch {
	case diskHangs:
		handOver = d.handOverToBetterDisk
	case d.Node.Disk.Refuses() && now >= d.backoffs.full.until:
		why, again = "the disk is full", &d.backoffs.full
	case now >= d.backoffs.hung.until && d.Applier.Hangs() != 0:
		why, again = "the state machine does not return", &d.backoffs.hung
	default:
		return
	}
	to := handOver()
	if to == 0 {
		return
	}
	if again != nil {
		again.begin(now, int64(d.Node.ElectionTicks))
	}
	d.Log.Warn(why+": handing the leadership over", "to", to)
}

// stuckSyncs is after how many times SyncTimeout a leader hands over although no majority has better disks.
const stuckSyncs = 5

// handOverToBetterDisk hands over to a member whose recent syncs took at most half as long as the one that hangs here, and
// returns it; 0 when the leader stays. The others must have a majority of such disks. Otherwise every commit needs a slow disk
// whoever leads, and so does the election, which fails again and again when a sync outlasts an election timeout.
//
// That majority is not required for ever: the others may have committed a change of the membership that this node cannot apply.
func (d *Driver) handOverToBetterDisk() (to uint64) {
	n := d.Node
	syncing := time.Duration(n.Disk.syncing.Load())
	isBetter := func(id uint64) bool { return n.Peers.syncsWithin(id, syncing/2) }
	if syncing < stuckSyncs*n.SyncTimeout && !IsMajority(d.core.Members(), isBetter) {
		return 0
	}
	return d.core.HandOverTo(func(id uint64) uint64 {
		if isBetter(id) {
			return 1
		}
		return 0
	})
}

// declines reports whether m hands a leadership over to a node whose state machine writes a snapshot, or may hang too.
func (d *Driver) declines(m *pb.Message) bool {
	return m.GetType() == pb.MsgTimeoutNow &&
		(d.standsStill() || d.Applier.busyFor() > int64(busyTimeouts*d.Node.ElectionTicks/2))
}

// transferWait is a caller that waits for the end of a transfer.
type transferWait struct {
	to  uint64
	end func(error)
}

// Transfer hands the leadership to a voter. end is called once, with nil when the voter leads.
func (d *Driver) Transfer(to uint64, end func(error)) bool {
	return d.Do(func(r *replica.Replica) {
		if err := r.Transfer(to); err != nil {
			end(FromCore(err))
			return
		}
		d.transfers = append(d.transfers, transferWait{to, end})
	})
}

// endTransfer tells the callers how a transfer has ended.
func (d *Driver) endTransfer(ended *replica.TransferEnd) {
	if d.Leads() { // still
		retry := d.Node.Peers.Ticks() + int64(retryTimeouts*d.Node.ElectionTicks)
		d.backoffs.full.until, d.backoffs.hung.until = min(d.backoffs.full.until, retry), min(d.backoffs.hung.until, retry)
	}
	for _, w := range d.transfers {
		switch {
		case w.to != ended.To:
			w.end(fmt.Errorf("%w: node %d was asked", ErrTransferFailed, lifeid.Member(ended.To)))
		case ended.Err != nil:
			w.end(FromCore(ended.Err))
		default:
			w.end(nil)
		}
	}
	d.transfers = nil
}
