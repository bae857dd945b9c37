package recovercmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/cmd/connect/internal/backupcmd"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/operate/recovery"
)

// comparison is the result of comparing a backup with the surviving members.
type comparison struct {
	path     string // empty without --backup
	isAhead  bool   // the backup contains writes that all survivors lack
	isBehind bool   // a survivor may hold writes that the backup lacks
}

// compareBackup reports the groups in which the backup is ahead of every survivor. A backup contains only committed entries.
func (r *recoverRun) compareBackup(v *recovery.Verdict, path string) error {
	verified, err := backupcmd.Verify(path)
	if err != nil {
		return err
	}
	r.saved.path = path
	if v.Cluster != "" && verified.Full.Cluster != v.Cluster {
		r.Logf("the backup is from cluster %q and cannot be compared with the survivors of %q", verified.Full.Cluster, v.Cluster)
		return nil
	}
	if len(v.Groups) > 0 && verified.Full.Generation != string(v.Groups[0].Best.Generation) {
		r.Logf("the backup is from generation %s and cannot be compared with the survivors", cmp.Or(verified.Full.Generation, "0"))
		r.saved.isAhead, r.saved.isBehind = verified.Full.Generation > string(v.Groups[0].Best.Generation), true
		return nil
	}
	uuid := cmp.Or(verified.Full.UUID, clusterid.Derive(v.Cluster, generation.ID(verified.Full.Generation)).UUID)
	if len(v.Groups) > 0 && cmp.Or(v.Groups[0].Best.UUID, uuid) != uuid {
		r.Logf("the backup is from another cluster with the same name (UUID %s) and cannot be compared with the survivors", uuid)
		r.saved.isAhead, r.saved.isBehind = true, true
		return nil
	}
	var behind []uint64
	for _, c := range v.Groups {
		end := verified.Ends[c.Group].Position
		at, surviving := recovery.Position{Term: end.Term, Index: end.Index}, c.Best.Groups[c.Group].Last
		if at.Compare(surviving) > 0 {
			r.Logf("the backup is ahead of all survivors in group %d: it ends at index %d, the survivors at %d", c.Group, at.Index,
				surviving.Index)
			r.saved.isAhead = true
		} else if at.Compare(surviving) < 0 {
			behind = append(behind, c.Group)
		}
	}
	for _, group := range slices.Sorted(maps.Keys(verified.Ends)) {
		hasSurvivor := slices.ContainsFunc(r.survivors(), func(s *recovery.Survivor) bool { return s.Groups[group] != nil })
		exists := hasSurvivor || slices.Contains(v.Missing, group) // otherwise it was removed after the backup
		if exists && !slices.ContainsFunc(v.Groups, func(c recovery.Choice) bool { return c.Group == group }) {
			r.Logf("the backup contains group %d, which cannot be recovered from any survivor", group)
			r.saved.isAhead = true
		}
	}
	switch r.saved.isBehind = len(behind) > 0; {
	case !r.saved.isAhead:
		r.Logf("the survivors have everything that is in the backup")
	case r.saved.isBehind:
		r.Logf("groups in which a survivor is ahead of the backup: %s", overview.IDs(behind))
	}
	return nil
}

// suggestWithBackup prints the options after a dry run in which the backup is ahead of the survivors. It suggests recovery only
// if the survivors also hold writes that the backup lacks.
func (r *recoverRun) suggestWithBackup(v *recovery.Verdict, abandon bool) error {
	if r.saved.isBehind {
		r.Logf("neither the backup nor the survivors have all writes: choose one source, then see \"Copy lost data back\" in docs/incidents.md")
		if err := r.suggestRecovery(v, abandon); err != nil {
			return err
		}
	} else {
		r.Logf("nothing was changed; recovery would lose writes that are in the backup")
	}
	r.suggestRestore()
	return nil
}

// suggestRestore prints the restore steps if the backup is ahead of the survivors.
func (r *recoverRun) suggestRestore() {
	if r.saved.isAhead {
		r.printRestoreSteps(r.saved.path)
	}
}

// printRestoreSteps refers to the restore procedure, with the command for one member as an example.
func (r *recoverRun) printRestoreSteps(path string) {
	r.Logf("to restore %s, follow all steps of \"Restore\" in docs/backup.md", path)
	if len(r.stopped) == 0 {
		return
	}

	s := r.stopped[0]
	command := fmt.Sprintf("connect restore %s --id %d --data %s", overview.ShellQuote(path), s.ID, overview.ShellQuote(s.Dir))
	r.Logf("if member %d runs on %s, and that is not a copy, its command in those steps is:\n    %s", s.ID, s.Dir,
		overview.ConnectionFlags{Config: r.File}.Complete(command))
}
