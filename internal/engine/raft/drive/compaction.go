package drive

import (
	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// Compacting a state file loads the disk, so the leader leases that right to one member at a time. The lease lasts one election timeout
// from the member's request. It affects only latency, and a new leader need not know its holder.
//
// These values of PermitMessage.Kind are part of the peer protocol.
const (
	compactionRequest = "ask-compaction"
	compactionGrant   = "permit-compaction"
)

// compactionLease is the leader's record of the last lease. expiresAt is a tick.
type compactionLease struct {
	holder    uint64
	expiresAt int64
}

// RenewCompactionLease requests or extends the lease, and reports whether this member holds it now. Any goroutine may call it.
func (d *Driver) RenewCompactionLease() bool {
	now := d.Node.Clock.Now().Elapsed
	d.Do(func(*replica.Replica) {
		if leader := d.Leader.Load(); leader == d.Node.ID() {
			d.grantCompaction(leader, now)
		} else if leader != raft.None {
			d.sendPermitMessage(leader, compactionRequest, now)
		}
	})
	return now < d.mayCompactUntil.Load()
}

func (d *Driver) grantCompaction(to uint64, requestedAt int64) {
	now, timeout := d.Node.Peers.Ticks(), int64(d.Node.ElectionTicks)
	isFree := now > max(d.compactionLease.expiresAt, d.LeaderSince.Load()+timeout)
	isRenewal := to == d.compactionLease.holder && now <= d.compactionLease.expiresAt
	if isAvailable := isFree || isRenewal; !isAvailable || !d.IsLeader() {
		return
	}
	d.compactionLease = compactionLease{to, now + 2*timeout}
	if to == d.Node.ID() {
		d.acceptCompactionLease(requestedAt)
	} else {
		d.sendPermitMessage(to, compactionGrant, requestedAt)
	}
}

func (d *Driver) acceptCompactionLease(requestedAt int64) {
	d.mayCompactUntil.Store(requestedAt + int64(d.Node.ElectionTimeout()))
}

// SwapStateFile commits the on-disk state and calls swap, whose error fails the group. It does not call swap while a snapshot is reading
// the file, or if the commit is postponed. It must run in Task.Inspect.
func (a *Applier) SwapStateFile(swap func() error) {
	if a.snapshotting {
		return
	}
	err := a.commit()
	if err == nil && a.PersistedIndex() == a.Applied() {
		err = swap()
	}
	if err != nil {
		a.fail(&Task{}, err)
	}
}
