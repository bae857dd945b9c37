package recovery

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// updateCatalog applies an entry's group creations and removals, even if it is uncommitted, because recovery commits it. The
// catalog is needed only for a warning, so an entry that cannot be decoded is skipped.
func (r *reader) updateCatalog(e *pb.Entry) {
	if r.group != apply.FirstGroup || e.GetType() != pb.EntryNormal {
		return
	}
	packed, _ := replica.Unpack(e.GetData())
	for range packed.Commands {
		c, err := packed.Next()
		if err != nil {
			return
		}
		if _, _, ok := apply.ParseCatalogCommand(c.Data); ok && c.System {
			r.catalog, _ = r.catalog.After(c.Data)
		}
	}
}

// compareCatalog sets Missing and Unlisted from the newest catalog in a data directory. The logs do not show all groups: a learner has no log
// of a group that was created after it joined.
func (v *Verdict) compareCatalog(current []*Survivor) {
	stopped := slices.DeleteFunc(slices.Clone(current), func(s *Survivor) bool {
		g := s.Groups[apply.FirstGroup]
		return g == nil || g.catalog == nil
	})
	first, _ := choose(apply.FirstGroup, stopped) // Assess has already reported any inconsistency
	if first.Best == nil || first.Best.Groups[apply.FirstGroup].Shards > 0 {
		return
	}

	best := first.Best.Groups[apply.FirstGroup]
	for _, g := range best.catalog.Groups() {
		if !slices.ContainsFunc(v.Groups, func(c Choice) bool { return c.Group == g.ID }) {
			v.Missing = append(v.Missing, g.ID)
		}
	}

	// An interrupted recovery may already have discarded the entries.
	hasGap := best.isLogCorrupt && !best.hasAllEntries
	mayLoseEntries := hasGap || best.ahead != nil || first.Best.Interrupted
	for _, c := range v.Groups {
		_, exists := best.catalog.Group(c.Group)
		if mayLoseEntries && c.Group != apply.FirstGroup && !exists && !best.catalog.Removed(c.Group) {
			v.Unlisted = append(v.Unlisted, c.Group)
		}
	}
}
