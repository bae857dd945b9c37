package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/cmd/connect/internal/backupcmd"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/operate/recovery"
	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/raft/generation"
)

// comparison is how a backup relates to the survivors.
type comparison struct {
	path    string // "" = no backup was named
	hasMore bool   // it has writes that no survivor has
	hasLess bool   // a survivor may have writes that it lacks
}

// compareBackup reports the groups of which a backup has more than any survivor. Everything in a backup was committed.
func (r *rescue) compareBackup(v *recovery.Verdict, path string) error {
	given, err := backupcmd.Verify(path)
	if err != nil {
		return err
	}
	r.saved.path = path
	if v.Cluster != "" && given.Full.Cluster != v.Cluster {
		r.Say("the backup is from cluster %q and cannot be compared with the survivors of %q", given.Full.Cluster, v.Cluster)
		return nil
	}
	if len(v.Groups) > 0 && given.Full.Generation != string(v.Groups[0].Best.Generation) {
		r.Say("the backup is from generation %s and cannot be compared with the survivors", cmp.Or(given.Full.Generation, "0"))
		r.saved.hasMore, r.saved.hasLess = given.Full.Generation > string(v.Groups[0].Best.Generation), true
		return nil
	}
	uuid := cmp.Or(given.Full.UUID, clusterid.Derive(v.Cluster, generation.ID(given.Full.Generation)).UUID)
	if len(v.Groups) > 0 && cmp.Or(v.Groups[0].Best.UUID, uuid) != uuid {
		r.Say("the backup is from another cluster with the same name (UUID %s) and cannot be compared with the survivors", uuid)
		r.saved.hasMore, r.saved.hasLess = true, true
		return nil
	}
	var less []uint64
	for _, c := range v.Groups {
		end := given.Ends[c.Group].Position
		at, left := recovery.Position{Term: end.Term, Index: end.Index}, c.Best.Groups[c.Group].Last
		if at.Compare(left) > 0 {
			r.Say("the backup is ahead of all survivors in group %d: it ends at index %d, the survivors at %d", c.Group, at.Index,
				left.Index)
			r.saved.hasMore = true
		} else if at.Compare(left) < 0 {
			less = append(less, c.Group)
		}
	}
	for _, group := range slices.Sorted(maps.Keys(given.Ends)) {
		isLeft := slices.ContainsFunc(r.survivors(), func(s *recovery.Survivor) bool { return s.Groups[group] != nil })
		if isLeft && !slices.ContainsFunc(v.Groups, func(c recovery.Choice) bool { return c.Group == group }) {
			r.Say("the backup contains group %d, which cannot be recovered from any survivor", group)
			r.saved.hasMore = true
		}
	}
	switch r.saved.hasLess = len(less) > 0; {
	case !r.saved.hasMore:
		r.Say("the survivors have everything that is in the backup")
	case r.saved.hasLess:
		r.Say("groups in which a survivor is ahead of the backup: %s", overview.IDs(less))
	}
	return nil
}

// proposeWithBackup ends a dry run in which the backup has more than the survivors. It offers the recovery only if they have
// something that the backup lacks.
func (r *rescue) proposeWithBackup(v *recovery.Verdict, abandon bool) error {
	if r.saved.hasLess {
		r.Say("neither the backup nor the survivors have all writes: choose one source, then see \"Copy lost data back\" in docs/incidents.md")
		if err := r.propose(v, abandon); err != nil {
			return err
		}
	} else {
		r.Say("nothing was changed; recovery would lose writes that are in the backup")
	}
	r.proposeRestore()
	return nil
}

// proposeRestore says how to begin a new cluster from the backup, if that has more than the survivors.
func (r *rescue) proposeRestore() {
	if r.saved.hasMore {
		r.explainRestore(r.saved.path)
	}
}

// explainRestore prints the steps that restore a backup.
func (r *rescue) explainRestore(path string) {
	command := "connect restore " + overview.Word(path)
	if r.File != "" {
		command += " --config " + overview.Word(r.File)
	}
	member := "--id ID --data DIR"
	if len(r.stopped) > 0 {
		member = fmt.Sprintf("--id %d --data %s", r.stopped[0].ID, overview.Word(r.stopped[0].Dir))
	}
	r.Say(`to restore the backup into a new cluster:
  1. in the cluster file, replace or remove the members whose machines are lost; copy the file to all machines
  2. stop all nodes, and move their data directories away
  3. on each member's machine, as the user that runs the node, run this command with that member's --id and --data:
    %s %s
  4. start the nodes`, command, member)
}
