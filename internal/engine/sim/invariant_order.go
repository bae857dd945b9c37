package sim

import (
	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// The order of the indexes of one replica (thesis figure 3.1 and section 5): purged <= snapshot <=
// applied <= committed <= last, and none of term, commit and applied ever goes back.

// check is called after every event of a group.
func (g *group) check() {
	core := g.core()
	if core == nil {
		return
	}
	if quiesced := g.drive.Quiesced.Load(); quiesced != g.wasQuiesced {
		g.wasQuiesced = quiesced
		g.note("quiesced", boolWord(quiesced))
		g.w.stats.quiesces += int(boolWord(quiesced))
	}
	s := core.Status()
	if s.Term < g.term || s.Commit < g.commit {
		g.w.violated("order", "node %d, group %d: term %d and commit %d, were %d and %d", g.p.h.id,
			g.id, s.Term, s.Commit, g.term, g.commit)
	}
	g.inForce = append(g.inForce, core.Members())
	if s.Commit > g.commit && !g.w.oracle.hasLostCommits {
		g.checkCommit(g.commit, s.Commit)
	}
	g.inForce = append(g.inForce[:0], core.Members())
	g.checkMembers(core)
	if s.Role == raft.StateLeader {
		g.checkLeader(s.Role, s.Term)
	}
	g.checkFollows(s.Leader, s.Term)
	g.p.h.followed[g.id][replicaid.Member(s.Leader)] = g.w.now
	g.term, g.commit = s.Term, s.Commit
	g.checkOrder(s)
}

func (g *group) checkOrder(s replica.Status) {
	purged, last, applied := g.drive.RaftLog().Mark().Index, s.LastIndex, g.applied()
	snapshot := uint64(0)
	if m := g.drive.Snapshots.Newest(); m != nil {
		snapshot = m.Index
	}
	snapshot = max(snapshot, g.drive.Applier.PersistedIndex())
	if !g.drive.Snapshots.Restoring() && !g.resetting() {
		if purged > 1 && purged > snapshot {
			g.w.violated("order", "node %d, group %d: the log begins at %d, the snapshot is of %d",
				g.p.h.id, g.id, purged, snapshot)
		}
		if snapshot > applied || applied > s.Commit || s.Commit > last {
			g.w.violated("order", "node %d, group %d: snapshot %d, applied %d, committed %d, last %d",
				g.p.h.id, g.id, snapshot, applied, s.Commit, last)
		}
	}
}

// resetting reports whether a snapshot from the leader is waiting for the log writer.
func (g *group) resetting() bool {
	for _, list := range [][]drive.AppendRequest{g.p.writer.queue, g.p.writer.batch} {
		for _, r := range list {
			if r.Driver.ID == g.id && r.Append != nil && r.Append.Snapshot != nil {
				return true
			}
		}
	}
	return false
}

// handedOut notes what the core wants the log to have.
func (g *group) handedOut(a *replica.Append) {
	o := g.w.oracle.group(g.id)
	if a.Snapshot != nil {
		m := a.Snapshot.GetMetadata()
		g.handed.reset(m.GetIndex(), m.GetTerm())
		g.w.stats.reached.add(snapshotInChange, o.isChanging(g.drive.Core()))
		g.w.stats.reached.add(snapshotBehind, o.configAt(m.GetIndex()).index < o.now().index)
	}
	if len(a.Entries) == 0 {
		return
	}
	ids := make([]entryID, len(a.Entries))
	for i, e := range a.Entries {
		ids[i] = idOf(e)
	}
	first := a.Entries[0].GetIndex()
	if first <= g.commit {
		for i, id := range ids {
			if known, ok := g.handed.at(first + uint64(i)); ok && first+uint64(i) <= g.commit &&
				known != id {
				g.w.violated("state machine safety", "node %d, group %d overwrites entry %d, which is "+
					"committed", g.p.h.id, g.id, first+uint64(i))
			}
		}
	}
	if !g.handed.put(first, ids) {
		g.w.violated("order", "node %d, group %d hands out entry %d behind %d", g.p.h.id, g.id, first,
			g.handed.last())
	}
	s := g.drive.Core().Status()
	g.checkOneChange(a.Entries, s.Role, s.Term, s.Commit)
	o.checkMatching(g.handed, first, g.p.h.id)
	o.learn(a.Entries)
	g.note("append", first, a.Entries[len(a.Entries)-1].GetIndex(), ids[len(ids)-1].hash)
}
