package sim

import (
	"errors"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// Durability (thesis sections 3.3 and 11.7.3; docs of package wal): an fsynced append survives any crash; term, vote and
// commit index never regress; overwritten entries never reappear; and corruption is always reported.

// promiseBatch records what an fsynced append has acknowledged, based on Raft's request instead of the written data.
func (h *host) promiseBatch(batch []drive.AppendRequest) {
	for _, r := range batch {
		if r.Append == nil || !r.Append.Sync {
			continue
		}
		v := h.view(r.Driver.ID)
		if s := r.Append.State; s != nil {
			state := wal.State{Term: s.GetTerm(), Vote: s.GetVote(), Commit: s.GetCommit()}
			h.checkHardState(r.Driver.ID, state)
			v.state = state
		}
		if s := r.Append.Snapshot; s != nil {
			v.reset(s.GetMetadata().GetIndex(), s.GetMetadata().GetTerm())
		}
		if entries := r.Append.Entries; len(entries) > 0 {
			ids := make([]entryID, len(entries))
			for i, e := range entries {
				ids[i] = idOf(e)
			}
			if !v.put(entries[0].GetIndex(), ids) {
				h.w.violated("order", "node %d, group %d appends entry %d after %d", h.id, r.Driver.ID,
					entries[0].GetIndex(), v.last())
			}
		}
		if h.awaited[r.Driver.ID] != (indexTerm{}) && !h.lacks(r.Driver.ID) {
			h.degraded[r.Driver.ID] = h.misread || r.Driver.RaftLog().Corruption() != nil
		}
	}
}

// promise records updates that do not come from the Ready channel.
func (h *host) promise(updates []wal.Update) {
	for _, u := range updates {
		v := h.view(u.Group)
		if u.State != nil {
			h.checkHardState(u.Group, *u.State)
			v.state = *u.State
		}
		if u.Mark != nil {
			v.reset(u.Mark.Index, u.Mark.Term)
		}
	}
}

func (h *host) view(group uint64) *logView {
	v := h.promised[group]
	if v == nil {
		v = &logView{}
		h.promised[group] = v
	}
	return v
}

// compacted records a log compaction.
func (h *host) compacted(group, index uint64) {
	h.view(group).compact(index)
	if h.proc != nil {
		h.proc.group(group).handed.compact(index)
	}
}

// repaired records that a group's corrupt log was repaired, and checks all its entries against the oracle.
func (h *host) repaired(group uint64, log *wal.Group) {
	v := viewOf(h, log)
	h.w.oracle.group(group).checkMatching(v, 0, h.id)
	h.promised[group] = v
}

// checkRecovered checks a reopened log against its acknowledged state.
func (h *host) checkRecovered(log *wal.Log) {
	if log.Identity().Incarnation != h.incarnation {
		h.w.violated("durability", "node %d has a different incarnation after a restart", h.id)
	}
	for id := uint64(1); id <= uint64(h.w.plan.config.groups); id++ {
		g := log.Group(id)
		found := viewOf(h, g)
		h.w.oracle.group(id).checkMatching(found, 0, h.id)
		if promised := h.promised[id]; promised != nil {
			h.checkKept(id, promised, found, g.Corruption())
		}
		if corruption := g.Corruption(); corruption != nil {
			h.note("damage", corruption.FirstIndex, corruption.LastIndex, corruption.Floor, corruption.Resume)
			h.w.stats.corruptLogs++
			h.w.trace.say("n%d g%d %v", h.id, id, corruption)
		}
		h.promised[id] = found
		mayStayEmpty := !h.isInitialReplica() || h.w.oracle.group(id).isShard()
		if g.Corruption() == nil && found.last() == 0 && h.required[id] == nil && mayStayEmpty {
			h.degraded[id] = h.lacks(id) // the group may not start for a long time, and has nothing to lose
		}
	}
	h.inFlight, h.repairing = nil, nil
}

func (h *host) checkKept(group uint64, promised, found *logView, corruption *wal.CorruptionError) {
	if corruption != nil {
		h.requireRecovery(group, promised)
		if !h.hadBitFlip && !h.misread && !h.isDegraded() { // else an earlier process may have fenced the log
			h.w.violated("durability", "node %d, group %d: corruption without an injected fault: %v", h.id, group,
				corruption)
		}
		return
	}
	if h.hadBitFlip && h.degraded[group] && found.last() == 0 && found.state == (wal.State{}) {
		h.requireRecovery(group, promised)
		return // no record of the group remains, so it queries its peers like a new group
	}
	if h.misread {
		// Data that no later write confirms is indistinguishable from a torn write (docs of package wal), so a misread while opening
		// the log is treated as one. The node counts as degraded.
		return
	}
	was, is := promised.state, found.state
	if is.Term < was.Term || is.Term == was.Term && was.Vote != 0 && is.Vote != was.Vote {
		h.w.violated("durability", "node %d, group %d: term %d and vote %d after a restart, were %d "+
			"and %d", h.id, group, is.Term, is.Vote, was.Term, was.Vote)
	}
	if is.Commit < was.Commit {
		h.w.violated("durability", "node %d, group %d: commit %d after a restart, was %d", h.id,
			group, is.Commit, was.Commit)
	}
	attempted, replaced := h.attempted(group)
	for index := max(promised.base, found.base) + 1; index <= promised.last(); index++ {
		want, _ := promised.at(index)
		got, ok := found.at(index)
		if ok && got == want {
			continue
		}
		// An in-flight append overwrote the rest. Its entry may be of an earlier term: a leader
		// replaces uncommitted entries with its own.
		if ok && (replaced || got == attempted[index]) {
			return
		}
		h.w.violated("durability", "node %d, group %d: entry %d of term %d was acknowledged and is "+
			"missing (%v, of term %d)", h.id, group, index, want.term, ok, got.term)
	}
	h.checkExtra(group, promised, found)
}

// checkExtra checks that all unacknowledged entries come from an in-flight append.
func (h *host) checkExtra(group uint64, promised, found *logView) {
	if slices.Contains(h.repairing, group) {
		return // the entries after a hole reappear once the hole is filled
	}
	attempted, replaced := h.attempted(group)
	if replaced {
		return
	}
	for index := max(promised.last(), found.base) + 1; index <= found.last(); index++ {
		if got, _ := found.at(index); attempted[index] != got {
			h.w.violated("durability", "node %d, group %d: entry %d of term %d is from no acknowledged or in-flight append",
				h.id, group, index, got.term)
		}
	}
}

// attempted returns the entries of the in-flight appends, by index, and whether one of them was a snapshot, which
// replaces the log.
func (h *host) attempted(group uint64) (entries map[uint64]entryID, replaced bool) {
	entries = map[uint64]entryID{}
	for _, r := range h.inFlight {
		if r.Driver.ID != group || r.Append == nil {
			continue
		}
		replaced = replaced || r.Append.Snapshot != nil
		for _, e := range r.Append.Entries {
			entries[e.GetIndex()] = idOf(e)
		}
	}
	return entries, replaced
}

// checkOpenError checks that a process fails to start only for an allowed reason.
func (h *host) checkOpenError(err error) {
	h.w.trace.say("n%d cannot open: %v", h.id, err)
	if errors.Is(err, vfs.ErrNoSpace) || errors.Is(err, wal.ErrDiskFull) ||
		errors.Is(err, crashfs.ErrIO) || errors.Is(err, errDied) {
		h.note("cannot open")
		return
	}
	corruption, isCorrupt := errors.AsType[*wal.CorruptionError](err)
	if h.misread || h.refusesNext(err) {
		h.note("cannot open")
		return
	}
	if _, ok := errors.AsType[*wal.IdentityError](err); ok && h.foreign {
		h.note("refuses foreign disk")
		return
	}
	if isCorrupt && h.hadBitFlip {
		h.note("refuses damage", corruption.Group, corruption.FirstIndex)
		for _, o := range h.w.oracle.groups {
			if others := drive.OtherVoters(o.now().state, h.id); len(others) > 0 && corruption.Group == o.id {
				h.w.violated("recovery", "node %d fails to start because of corruption, although %v could repair it: %v", h.id,
					others, err)
			}
		}
		h.permanent = true
		return
	}
	h.w.violated("recovery", "node %d cannot open its log: %v", h.id, err)
}

// checkStopped checks that a group stops only for an allowed reason.
func (g *group) checkStopped(err error) {
	unreadable := g.p.h.misread && strings.Contains(err.Error(), "is committed but cannot be read")
	isShort := strings.Contains(err.Error(), replica.ErrLogLost.Error())
	if isShort && !isFenced(err) {
		g.w.violated("WAL reset", "the replica of node %d keeps running although group %d stops: %v", g.p.h.id, g.id, err)
	}
	isAhead := g.w.oracle.hasLostCommits && strings.Contains(err.Error(), replica.ErrLeaderMissingEntries.Error())
	if isAhead || g.p.h.detectedRollback(err) {
		return
	}
	if g.p.failed == nil && !unreadable && !g.p.h.refusesNext(err) {
		g.w.violated("progress", "group %d stops on node %d: %v", g.id, g.p.h.id, err)
	}
}
