package drive

import (
	"encoding/binary"
	"errors"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/wal"
)

// A node whose log has a hole, or whose snapshots are lost, still knows its votes and acknowledgements. So it keeps its id, and
// fetches what is missing before the group starts.
//
// Any peer can fill a hole that intact entries follow. Two logs that have an entry of the same term at one index are the same up to
// there (thesis section 3.5, Log Matching). So a peer's entries fit when its entry at the first intact index has the same term as
// ours. If a majority cannot fill the hole, the end of the log counts as lost.

// fetched is what a peer has of a hole.
type fetched struct {
	first   uint64
	entries []*pb.Entry // empty = it cannot help
}

// fillHole works on the first hole of the log, and reports whether that hole is filled.
func (r *DeferredStart) fillHole() (bool, error) {
	d := r.driver
	if r.corruption == nil {
		r.corruption, r.lacking = d.RaftLog().Corruption(), map[uint64]bool{}
		d.Logger.Warn("log is corrupted, requesting entries from peers", "error", r.corruption)
		d.Observer.Emit(Notification{Kind: CorruptionFound, Index: r.corruption.FirstIndex, Detail: r.corruption.Error()})
		r.askNow()
		r.entries.clear()
	}
	for _, peer := range sortedKeys(r.entries.Get()) {
		answer := r.entries.Get()[peer]
		if answer.first != r.corruption.FirstIndex || r.lacking[peer] {
			continue // a late answer about another hole, or one that was looked at
		}
		filled, err := r.tryEntries(peer, answer.entries)
		if filled || err != nil {
			r.corruption = nil
			return filled, err
		}
		r.lacking[peer] = true
	}
	cannot := func(peer uint64) bool { return r.lacking[peer] }
	if !r.corruption.IsHole() || IsQuorum(r.members(), cannot) {
		_ = d.Node.Retire(d.ID, fmt.Errorf("the other members cannot supply the missing entries: %w", r.corruption))
		return false, nil
	}
	question := binary.LittleEndian.AppendUint64(nil, r.corruption.FirstIndex)
	question = binary.LittleEndian.AppendUint64(question, r.corruption.Resume)
	r.ask(KindFetch, question, cannot)
	r.ask(KindTermRequest, nil, none) // for the members
	r.logMissing()
	r.countTick()
	return false, nil
}

func (r *DeferredStart) tryEntries(peer uint64, entries []*pb.Entry) (bool, error) {
	d := r.driver
	if len(entries) == 0 {
		return false, nil
	}
	err := d.Node.Process.RunOnLogWriter(func() error { return d.Node.WAL().Repair(d.ID, entries) })
	switch {
	case err == nil:
		last := entries[len(entries)-1].GetIndex()
		d.Logger.Info("log repaired", "from", peer, "first", entries[0].GetIndex(), "last", last)
		d.Observer.Emit(Notification{Kind: CorruptionRepaired, Peer: peer, Index: last})
		return true, nil
	case errors.Is(err, wal.ErrInvalid):
		d.Logger.Warn("entries from peer do not match the corrupted range", "from", peer, "error", err)
		return false, nil
	}
	return false, err
}

// forgetEntries drops fetched entries once the group has started. All peers are asked and the first answer fills the hole. The other
// answers may come later, each with up to repairBytesMax.
func (r *DeferredStart) forgetEntries() {
	if r.driver.Started.Load() {
		r.entries.clear()
	}
}

// A log that begins after a snapshot is useless without a snapshot that reaches it. When those on the disk are all damaged or gone, a
// peer sends its own before the group starts. Any peer will do, because a snapshot holds only committed entries. The log continues
// after the snapshot. If it ends before the snapshot or has another entry there, it is reset to begin after it. No acknowledged entry
// is forgotten.
//
// The node also adopts the term of the sender. Otherwise it would accept an append from the leader of an earlier term. That leader may
// lack entries committed since, which would look as if a disk had lost them.
//
//	ask snapshot: u64 lowest index that is of use

// wantSnapshot begins to ask for a snapshot.
func (r *DeferredStart) wantSnapshot() {
	d := r.driver
	wanted := d.RaftLog().Mark().Index
	if d.Node.HasTombstone(d.ID) {
		// The snapshot should include the change that added this replica again. With an older one, the replica would consider
		// itself removed until it has caught up.
		mapped, _ := d.Node.ShardMap().Shard(d.ID)
		wanted = max(wanted, mapped.Version, 1)
		d.Logger.Info("evicted replica was added again, requesting a snapshot", "index", wanted)
	} else {
		d.Logger.Warn("no usable snapshot covers the compacted log, requesting one from peers", "log_begins", wanted+1)
		d.Observer.Emit(Notification{Kind: CorruptionFound, Index: wanted, Detail: "no usable snapshot covers the compacted log"})
	}
	r.askNow()
	r.wantedIndex.Store(wanted)
	r.askForSnapshot()
}

func (r *DeferredStart) askForSnapshot() {
	if peers := r.snapshotSources(); r.isDue() && len(peers) > 0 && !r.receiving.Load() {
		r.send(peers[r.ticksSinceRequest/retryTicks%len(peers)], KindSnapshotRequest,
			binary.LittleEndian.AppendUint64(nil, r.wantedIndex.Load()))
	}
	r.countTick()
}

// WantedIndex returns the lowest index of a snapshot that the group needs to begin; 0 = it needs none.
func (r *DeferredStart) WantedIndex() uint64 { return r.wantedIndex.Load() }

// AcceptsSnapshot reports whether to store a snapshot that a peer has sent on request. If so, the caller must report the result with
// StoredSnapshot.
func (r *DeferredStart) AcceptsSnapshot(index uint64) bool {
	return r != nil && r.wantedIndex.Load() != 0 && index >= r.wantedIndex.Load() && r.receiving.CompareAndSwap(false, true)
}

// StoredSnapshot takes the result of storing the snapshot that m names.
func (r *DeferredStart) StoredSnapshot(from uint64, m *pb.Message, err error) {
	r.receiving.Store(false)
	if err == nil {
		if d := r.driver; !d.Node.HasTombstone(d.ID) {
			d.Observer.Emit(Notification{Kind: CorruptionRepaired, Peer: from, Index: m.GetSnapshot().GetMetadata().GetIndex()})
		}
		r.senderTerm.Store(m.GetLogTerm())
		r.wantedIndex.Store(0)
		r.driver.Observer.OnStartupResponse()
	}
}

// adoptTerm stores the term of the peer that sent the snapshot, if it is higher.
func (r *DeferredStart) adoptTerm() error {
	d, term := r.driver, r.senderTerm.Load()
	state := d.RaftLog().State()
	if term <= state.Term {
		return nil
	}
	state.Term, state.Vote = term, 0
	return d.Node.Process.Append(wal.Update{Group: d.ID, State: &state})
}
