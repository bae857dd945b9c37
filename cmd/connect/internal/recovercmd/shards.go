package recovercmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/backupcmd"
	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/operate/recovery"
)

// shardRecovery implements connect recover for a sharded cluster. It writes a backup and does not modify any data directory.
type shardRecovery struct {
	*recoverRun
	header backup.Header
	// older is the argument of --backup, or nil. Its log positions can be compared with the survivors' only if isComparable is set.
	older        *backupcmd.Verified
	isComparable bool
	sources      []groupSource
}

// groupSource is an output row that describes where a group is recovered from.
type groupSource struct {
	Group uint64 `json:"group"`
	// Place is the path of a data directory or a backup. It is empty if neither contains the group.
	Place     string `json:"place"`
	LastIndex uint64 `json:"last_index"`
	// HasQuorum is set if a quorum has survived. Otherwise, writes that were acknowledged after Until may be lost.
	HasQuorum bool      `json:"quorum"`
	Until     time.Time `json:"until,omitzero"`
	// Uncertain is the number of entries that are not known to be committed. The restore commits them.
	Uncertain uint64 `json:"uncertain,omitempty"`
}

// shardCount returns the shard count recorded in the newest data directories, or in the cluster file if none contains group 1.
func (r *recoverRun) shardCount(v *recovery.Verdict) int {
	hasFirst, count := false, 0
	for _, s := range r.stopped {
		if g := s.Groups[remote.FirstGroup]; g != nil && !g.Until.IsZero() && g.Unusable == "" && !slices.Contains(v.Behind, s) {
			hasFirst, count = true, max(count, g.Shards)
		}
	}
	if cfg := r.clusterFile(); !hasFirst && cfg != nil {
		return cfg.Shards.Count
	}
	return count
}

// recoverShards reports the source of each group, and writes the backup unless output is empty.
func (r *recoverRun) recoverShards(count int, saved, output string, abandon bool) error {
	blockers := r.unknown
	for _, s := range r.running {
		blockers = append(blockers, fmt.Sprintf("member %d is running at %s: stop it and pass its data directory", s.ID, s.Admin))
	}
	if len(blockers) > 0 && !abandon {
		return errors.New(strings.Join(blockers, "\n  "))
	}
	v, err := recovery.Assess(r.stopped)
	if err == nil {
		err = v.Err()
	}
	if err != nil {
		return err
	}
	s := &shardRecovery{recoverRun: r, header: backup.Header{Cluster: v.Cluster, Generation: string(v.Target.Generation),
		UUID: v.Target.UUID, Root: v.Target.Root, Member: v.Target.ID,
		Taken: time.Now().UTC().Truncate(time.Millisecond), Shards: count, IsRecovered: true}}
	if saved != "" {
		if err := s.loadOlder(saved); err != nil {
			return err
		}
	}
	for _, id := range append([]uint64{remote.FirstGroup}, shard.Groups(count)...) {
		g := s.sourceOf(id, v)
		s.sources = append(s.sources, g)
		// Readers assume that a backup contains all writes acknowledged before Taken.
		if id != remote.FirstGroup && !g.HasQuorum && !g.Until.IsZero() && g.Until.Before(s.header.Taken) {
			s.header.Taken = g.Until
		}
	}
	for _, reason := range v.Unrecoverable {
		r.Logf("%s", reason)
	}
	if err := s.printSources(); err != nil {
		return err
	}
	switch missing := s.groupsFrom(""); {
	case len(missing) > 0:
		return fmt.Errorf("no replica of groups %s has survived: pass more data directories, or an older backup with --backup",
			overview.IDs(missing))
	case !abandon && !slices.ContainsFunc(s.sources, func(g groupSource) bool { return !g.HasQuorum }):
		return errors.New("a quorum of every group has survived: start these members with their data directories, and no data is lost")
	case output == "":
		r.Logf("nothing was changed; to write the recovered data as a backup, repeat the command with --output FILE")
		return nil
	}
	if err := backup.CreateFile(output, s.header, s.write); err != nil {
		return err
	}
	r.Logf("wrote %s; keep the lost machines off, and stop all clients until the new cluster is running", output)
	r.printRestoreSteps(output)
	return nil
}

// loadOlder verifies the argument of --backup. A backup from before an earlier restore is accepted as a last resort.
func (s *shardRecovery) loadOlder(path string) (err error) {
	if s.older, err = backupcmd.Verify(path); err != nil {
		return err
	}
	old, h := s.older.Full, s.header
	uuid := cmp.Or(old.UUID, clusterid.Derive(old.Cluster, generation.ID(old.Generation)).UUID)
	s.saved.path, s.isComparable = path, old.Generation == h.Generation && cmp.Or(h.UUID, uuid) == uuid
	isRelated := s.isComparable || old.Generation < h.Generation
	if old.Cluster != h.Cluster || old.Shards != h.Shards || !isRelated {
		return fmt.Errorf("%s is not a backup of this cluster: it has cluster ID %q, UUID %s, generation %s and %d shards",
			path, old.Cluster, uuid, generation.ID(old.Generation), old.Shards)
	}
	return nil
}

// sourceOf chooses the most up-to-date replica of a group, or the backup if it is ahead of that replica.
func (s *shardRecovery) sourceOf(id uint64, v *recovery.Verdict) groupSource {
	source := groupSource{Group: id}
	var last recovery.Position
	if i := slices.IndexFunc(v.Groups, func(c recovery.Choice) bool { return c.Group == id }); i >= 0 {
		c := v.Groups[i]
		last = c.Best.Groups[id].Last
		source = groupSource{Group: id, Place: c.Best.Dir, LastIndex: last.Index, HasQuorum: c.IsComplete,
			Until: c.Best.Groups[id].Until, Uncertain: c.Uncertain}
	}
	if s.older == nil || (source.Place != "" && !s.isComparable) {
		return source
	}
	if end := s.older.Ends[id]; last.Compare(recovery.Position{Term: end.Term, Index: end.Index}) < 0 {
		return groupSource{Group: id, Place: s.saved.path, LastIndex: end.Index, Until: s.older.AsOf()}
	}
	return source
}

func (s *shardRecovery) groupsFrom(place string) (groups []uint64) {
	for _, g := range s.sources {
		if g.Place == place {
			groups = append(groups, g.Group)
		}
	}
	return groups
}

func (s *shardRecovery) printSources() error {
	if s.JSON {
		return remote.PrintLines(s.Cluster, s.sources)
	}
	t := cli.NewTable(s.OutOrStdout())
	t.Line("GROUP", "SOURCE", "LAST", "UNCERTAIN", "POSSIBLE LOSS")
	for _, g := range s.sources {
		loss := "writes after " + timeText(g.Until)
		if g.HasQuorum {
			loss = "none"
		} else if g.Until.IsZero() {
			loss = "all writes"
		}
		t.Line(g.Group, cmp.Or(g.Place, "-"), g.LastIndex, g.Uncertain, loss)
	}
	return errors.Join(t.Flush(), cli.Flush(s.OutOrStdout()))
}

func (s *shardRecovery) write(w *backup.Writer, scratch string) error {
	for _, survivor := range s.stopped {
		groups := s.groupsFrom(survivor.Dir)
		if len(groups) == 0 {
			continue
		}
		if err := survivor.Export(w, groups, scratch, func(id uint64) { s.Logf("copied group %d from %s", id, survivor.Dir) }); err != nil {
			return fmt.Errorf("%s: %w", survivor.Dir, err)
		}
	}
	if groups := s.groupsFrom(s.saved.path); len(groups) > 0 {
		s.Logf("copying groups %s from %s", overview.IDs(groups), s.saved.path)
		return s.older.CopyGroups(w, groups)
	}
	return nil
}
