package main

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/operate/recovery"
)

// compareBackup reports the groups of which a backup has more than any survivor. Everything in a backup was committed.
func (r *rescue) compareBackup(v *recovery.Verdict, path string) error {
	given, err := verifyBackup(path)
	if err != nil {
		return err
	}
	if v.Cluster != "" && given.whole.Cluster != v.Cluster {
		r.say("the backup is of cluster %q, and cannot be compared with what is left of %q", given.whole.Cluster, v.Cluster)
		return nil
	}
	if len(v.Groups) > 0 && given.whole.Generation != string(v.Groups[0].Best.Generation) {
		r.say("the backup is of generation %s, and cannot be compared with what is left", cmp.Or(given.whole.Generation, "0"))
		return nil
	}
	more := 0
	for _, c := range v.Groups {
		end := given.ends[c.Group].Position
		at, left := recovery.Position{Term: end.Term, Index: end.Index}, c.Best.Groups[c.Group].Last
		if at.Compare(left) > 0 {
			r.say("the backup has more of group %d than any survivor: entry %d, and they end at %d", c.Group, at.Index,
				left.Index)
			more++
		}
	}
	for _, group := range slices.Sorted(maps.Keys(given.ends)) {
		isLeft := slices.ContainsFunc(r.survivors(), func(s *recovery.Survivor) bool { return s.Groups[group] != nil })
		if isLeft && !slices.ContainsFunc(v.Groups, func(c recovery.Choice) bool { return c.Group == group }) {
			r.say("the backup has group %d, which goes on from no survivor", group)
			more++
		}
	}
	if more > 0 {
		words := []string{"connect", "restore", word(path)}
		if r.file != "" {
			words = append(words, "--config", word(r.file))
		}
		r.say("to begin a new cluster with it, stop all nodes, move their data directories away, and run:\n  %s",
			strings.Join(words, " "))
		return nil
	}
	r.say("the survivors have everything that is in the backup")
	return nil
}
