package timeline

import (
	"cmp"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/operate/backup"
)

// Range is an inclusive range of restorable times.
type Range struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// MissingGroup is a group whose log is missing right after To. It is 0 in the last range.
	MissingGroup uint64 `json:"lacking_group,omitempty"`
}

// Coverage lists the time ranges that can be restored from a directory.
type Coverage struct {
	Ranges      []Range // in order
	FileErrors  []error // errors for the first few unusable files
	HasArchived bool    // some files are archived, so they were not verified and Ranges excludes them
}

// Scan reads and verifies all files of a directory.
func Scan(store backup.Store, dir string) (*Coverage, error) {
	checked, err := backup.ReadChecked(store, dir)
	if err != nil {
		return nil, err
	}
	files, err := backup.List(store, dir)
	if err != nil {
		return nil, err
	}
	s, hasArchived := newScan(never), false
	s.findGaps(files, checked)
	for _, f := range files {
		if err := s.read(store, f); backup.IsArchived(err) {
			s.skip(f)
			hasArchived = true
		} else if err != nil {
			return nil, err
		}
	}
	s.finish(checked)
	return &Coverage{Ranges: s.ranges(), FileErrors: s.fileErrs, HasArchived: hasArchived}, nil
}

// gap is an inclusive time range during which a group existed but is not covered by any span.
type gap struct {
	group    uint64
	from, to int64
}

func (s *scan) gaps() (gaps []gap) {
	for id, g := range s.groups {
		if g.created == never {
			continue
		}
		next := g.created + 1
		for _, sp := range slices.SortedFunc(slices.Values(g.spans), func(a, b *span) int { return cmp.Compare(a.from, b.from) }) {
			gaps = append(gaps, gap{id, next, min(sp.from-1, g.removed)})
			next = max(next, s.coveredUntil(g, sp)+1)
		}
		gaps = append(gaps, gap{id, next, g.removed})
	}
	gaps = slices.DeleteFunc(gaps, func(g gap) bool { return g.from > g.to })
	slices.SortFunc(gaps, func(a, b gap) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.group, b.group)) })
	return gaps
}

// ranges returns the periods between the gaps. The first group is never removed, so its last gap has no end.
func (s *scan) ranges() (ranges []Range) {
	if s.base == nil || s.group(apply.FirstGroup).created == never {
		return nil
	}
	next := s.base.earliestTime()
	for _, g := range s.gaps() {
		if next < g.from {
			ranges = append(ranges, Range{time.Unix(0, next).UTC(), time.Unix(0, g.from-1).UTC(), g.group})
		}
		if g.to == never {
			break
		}
		next = max(next, g.to+1)
	}
	if len(ranges) > 0 {
		ranges[len(ranges)-1].MissingGroup = 0
	}
	return ranges
}
