package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/operate/offline"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// Result describes a completed recovery.
type Result struct {
	Generation generation.ID
	Archived   map[string]string // maps each archived data directory to its new path
	SavedWAL   string            // directory with a copy of a sole voter's corrupt WAL, if it was repaired
}

// Apply makes the target the only member of a new generation, and renames the directories of the others. All survivors
// of the verdict must be directories of stopped nodes. The corrupt WAL of a sole voter is copied before these steps:
//
//  1. The target's WAL is locked and the new generation is prepared, which prevents a node from starting on it. A
//     repeated recovery recognizes the target by the prepared generation.
//  2. Groups for which another survivor has a newer log are copied to the target.
//  3. The membership change is appended to all groups in one write.
//  4. The new generation is installed. This is the commit point.
//  5. The other directories are renamed, or emptied where that fails.
func (v *Verdict) Apply() (*Result, error) {
	if err := v.Err(); err != nil {
		return nil, err
	}
	r := &Result{Generation: v.Target.Generation, Archived: map[string]string{}}
	if !v.Done {
		r.Generation = generation.New(v.Target.Generation)
		// A log without a membership may belong to a sole voter too.
		lacksMembership := slices.ContainsFunc(v.Groups, func(c Choice) bool { return len(c.Voters) == 0 })
		if v.repairsLog || lacksMembership {
			r.SavedWAL = datadir.WALPath(v.Target.Dir) + archiveInfix + string(r.Generation)
			if err := saveWAL(v.Target.Dir, r.SavedWAL); err != nil {
				_ = os.RemoveAll(r.SavedWAL) // a partial copy only takes space
				return nil, fmt.Errorf("nothing was changed: copy the corrupt WAL: %w", err)
			}
		}
		if err := v.rewrite(r.Generation); err != nil {
			return nil, err
		}
		if err := generation.Commit(v.Target.Dir); err != nil {
			return nil, err
		}
	}
	for _, s := range slices.Concat(v.Sources, v.Behind) {
		if s.Dir == "" || s.Admin != "" || IsArchived(s.Dir) {
			continue
		}
		to, err := archive(s.Dir, r.Generation)
		if err != nil {
			return r, fmt.Errorf("member %d was recovered, but %s was not renamed: %w; stop its node, keep a copy, and empty the directory",
				v.Target.ID, s.Dir, err)
		}
		r.Archived[s.Dir] = to
	}
	return r, nil
}

// target is the open data directory that the cluster continues from.
type target struct {
	*Survivor
	log   *wal.Log
	snaps *snap.Store
}

// rewrite makes the target the only member of all groups.
func (v *Verdict) rewrite(g generation.ID) (err error) {
	t := &target{Survivor: v.Target}
	if t.snaps, err = snap.Open(filepath.Join(t.Dir, datadir.Snap), snap.Options{}); err != nil { // creates a missing directory, as a node would
		return err
	}
	defer func() { err = errors.Join(err, t.snaps.Close()) }()
	t.log, err = wal.Open(wal.Options{FS: vfs.OS{}, Dir: datadir.WALPath(t.Dir), Existing: true, Repair: true,
		Identity: wal.Identity{ClusterID: t.Cluster, NodeID: t.ReplicaID}, SegmentBytes: segmentBytes(t.Dir),
		Snapshots: offline.Snapshots{Store: t.snaps}.Ends, FenceUnreadableEnd: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.log.Close()) }()
	for id, g := range t.Groups {
		g.repeatSkip(t.log.Group(id)) // durable together with the membership change
	}
	if err := t.check(); err != nil {
		return err
	}
	if err := generation.Prepare(t.Dir, g); err != nil {
		return err
	}
	if err := t.rewriteGroups(v); err != nil {
		return fmt.Errorf("%w; a node cannot start on %s until the recovery is run again", err, t.Dir)
	}
	return nil
}

// check rejects a target on which a node has run since it was read.
func (t *target) check() error {
	for id, g := range t.Groups {
		last := t.log.Group(id).LastIndex()
		term, err := t.log.Group(id).Term(last)
		if g.ahead == nil && (err != nil || Position{term, last} != g.Last) {
			return fmt.Errorf("the log in %s changed during recovery: run the command again", t.Dir)
		}
	}
	return nil
}

// rewriteGroups copies each group from its best survivor, and appends the membership change.
func (t *target) rewriteGroups(v *Verdict) error {
	var updates []wal.Update
	for _, c := range v.Groups {
		if c.Best != v.Target {
			if err := t.copyGroup(&c); err != nil {
				return fmt.Errorf("copy group %d from %s: %w", c.Group, c.Best.Dir, err)
			}
		} else if err := t.repairStart(c.Group); err != nil {
			return err
		}
		u, err := t.soleMemberUpdate(&c, v.nextTerm(c.Group))
		if err != nil {
			return err
		}
		updates = append(updates, u)
	}
	if err := t.log.Append(updates, true); err != nil {
		return err
	}
	return t.unfence()
}

// repairStart rewrites the start of a group's log, if the state is ahead of the log or the membership is lost.
func (t *target) repairStart(group uint64) error {
	switch g := t.Groups[group]; {
	case g.ahead != nil:
		return t.resetLog(group, g.ahead)
	case g.assumedFirst != nil:
		return t.replaceMembership(group, g.assumedFirst)
	}
	return nil
}

// replaceMembership gives a log a new initial membership. A mark empties the log, so the same frame repeats the entries. Their size
// is limited, because the log has not reached its first snapshot.
func (t *target) replaceMembership(group uint64, members *pb.ConfState) error {
	log := t.log.Group(group)
	u := wal.Update{Group: group, Mark: new(log.Mark())}
	u.Mark.ConfState = members
	err := offline.EachEntry(log, log.FirstIndex(), log.LastIndex(), func(e *pb.Entry) error {
		u.Entries = append(u.Entries, e)
		return nil
	})
	if err != nil {
		return err
	}
	return t.log.Append([]wal.Update{u}, true)
}

// segmentBytes returns the size of the largest log file, or 0 if it is too small for a segment because files were truncated.
func segmentBytes(dir string) (size int64) {
	files, err := filepath.Glob(filepath.Join(dir, datadir.WAL, "*"+datadir.Segment))
	if err != nil {
		return 0
	}
	for _, file := range files {
		if info, err := os.Stat(file); err == nil {
			size = max(size, info.Size())
		}
	}
	if size < 4<<10 {
		return 0
	}
	return min(size, 1<<30)
}

// nextTerm returns a term higher than any that the survivors have seen.
func (v *Verdict) nextTerm(group uint64) (term uint64) {
	for _, s := range append([]*Survivor{v.Target}, v.Sources...) {
		if g := s.Groups[group]; g != nil {
			term = max(term, g.Term, g.Last.Term)
		}
	}
	return term + 1
}

// resetLog restarts a group's log after a snapshot that is ahead of it, as a node does at startup.
func (t *target) resetLog(group uint64, m *snap.Meta) error {
	state := t.log.Group(group).State()
	if m.Term > state.Term {
		state.Term, state.Vote = m.Term, 0
	}
	state.Commit = m.Index
	return t.log.Append([]wal.Update{{Group: group, State: &state,
		Mark: &wal.Mark{Index: m.Index, Term: m.Term, ConfState: m.ConfState}}}, true)
}

// soleMemberUpdate returns the entries that make the target the only member of a group, and commits the log up to them.
// The change uses joint consensus, because it may remove any number of members. A leader of the new term could have
// written the same entries.
func (t *target) soleMemberUpdate(c *Choice, term uint64) (wal.Update, error) {
	best := c.Best.Groups[c.Group]
	state, last := cmp.Or(best.assumedLast, best.State), t.log.Group(c.Group).LastIndex()
	u := wal.Update{Group: c.Group}
	add := func(change *pb.ConfChangeV2) error {
		data, err := proto.Marshal(change)
		last++
		u.Entries = append(u.Entries, &pb.Entry{Type: pb.EntryConfChangeV2.Enum(), Term: &term, Index: new(last), Data: data})
		return err
	}
	leave := &pb.ConfChangeV2{}
	var errs []error
	if len(state.GetVotersOutgoing()) > 0 {
		errs = append(errs, add(leave))
	}
	alone := &pb.ConfChangeV2{Transition: pb.ConfChangeTransitionJointExplicit.Enum(),
		Changes: []*pb.ConfChangeSingle{{Type: pb.ConfChangeAddNode.Enum(), NodeId: new(t.ReplicaID)}}}
	isMember := false
	for _, id := range ids(state) {
		if id == t.ReplicaID {
			isMember = true
			continue
		}
		alone.Changes = append(alone.Changes, &pb.ConfChangeSingle{Type: pb.ConfChangeRemoveNode.Enum(), NodeId: new(id)})
	}
	if !isMember {
		alone.Context = apply.AppendMembers(nil, []apply.Member{{ID: t.ReplicaID, Incarnation: t.Incarnation}})
	}
	errs = append(errs, add(alone), add(leave))
	u.State = &wal.State{Term: term, Vote: t.ReplicaID, Commit: last}
	return u, errors.Join(errs...)
}

// unfence unfences the groups that lost their log tail, since no member relies on those entries any more. This includes groups
// that are not recovered, because one lost tail would block the entire node. A gap in the middle of a log does not, and stays
// fenced.
func (t *target) unfence() error {
	for _, group := range t.log.Groups() {
		if d := t.log.Group(group).Corruption(); d == nil || d.Resume != 0 {
			continue
		}
		if err := t.log.Unfence(group); err != nil {
			return err
		}
	}
	return nil
}
