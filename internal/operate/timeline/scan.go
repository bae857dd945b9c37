package timeline

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/raft/apply"
)

const never = math.MaxInt64

// scan reads the files of a directory in order, beginning with a whole backup. Its memory grows with the number of
// groups and of files, but not with their sizes.
type scan struct {
	until   int64 // the wanted moment
	groups  map[uint64]*group
	history backup.History
	base    *content      // the first intact whole backup
	intact  []backup.File // from base on
	damage  []error       // of the first files that cannot be used
	// checked is the last time at which a member has said that the followed groups have no further entry.
	checked int64
	latest  int64 // the latest time in a part of the log
	// ahead is how far the times in the log were ahead of the clock of the member that sent them, at most.
	ahead time.Duration
}

// group is what the files so far have of a group.
type group struct {
	created, removed int64  // it exists at the moments after created, up to and including removed
	head             uint64 // the highest index that a file has mentioned
	isFollowed       bool   // a file of the log that lacks the group says that it has no news
	spans            []*span
}

// span is a state, and the log that continues it.
type span struct {
	from, to int64  // the first and the last moment that it covers
	end      uint64 // the index of its last entry
	clock    int64  // the replicated time at end
	cut      backup.Cut
	first    int            // the file with the state, in scan.intact
	last     int            // the file with cut.Last
	catalog  *apply.Catalog // at end; only in the first group
}

// damageMax bounds how many unusable files are reported.
const damageMax = 8

func newScan(until int64) *scan { return &scan{until: until, groups: map[uint64]*group{}} }

func (s *scan) group(id uint64) *group {
	if s.groups[id] == nil {
		s.groups[id] = &group{created: never, removed: never}
	}
	return s.groups[id]
}

// read adds the next file. After a file that cannot be used the scan goes on, because later files may begin new spans.
func (s *scan) read(f backup.File) {
	if s.base == nil && !f.IsWhole {
		return
	}
	c, err := readContent(f.Path, s.until)
	if err == nil {
		if err = s.history.Add(&c.Header); err == nil {
			err = s.add(f, c)
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	if err == nil {
		return
	}
	if len(s.damage) < damageMax {
		s.damage = append(s.damage, err)
	}
	if !f.IsWhole { // it may have had entries of any group
		s.settleAll()
		for _, g := range s.groups {
			g.isFollowed = false
		}
	}
}

func (s *scan) add(f backup.File, c *content) error {
	s.base, s.intact = cmp.Or(s.base, c), append(s.intact, f)
	taken := c.Taken.UnixNano()
	for i := range c.parts {
		p := &c.parts[i]
		g := s.group(p.ID)
		switch {
		case p.IsLost():
			s.settle(g)
			g.isFollowed = false
		case !p.IsLog():
			s.addState(g, p, taken)
		default:
			if err := s.addLog(g, p); err != nil {
				return err
			}
			s.latest = max(s.latest, p.Clock)
			if i == 0 && p.Clock > taken { // later parts may have been read long after the file was begun
				s.ahead = max(s.ahead, time.Duration(p.Clock-taken))
			}
		}
	}
	if !f.IsWhole && !c.Lags && !c.Only {
		s.checked = max(s.checked, taken)
	}
	return nil
}

// finish adds the result of [backup.ReadChecked], after the last numbered file.
func (s *scan) finish(checked *backup.Header) {
	if s.base != nil && checked.Confirms(s.intact[len(s.intact)-1].Number, &s.history) {
		s.checked = max(s.checked, checked.Taken.UnixNano())
	}
}

// reach returns the last moment that a span covers. Deriving it from checked spares a visit to every group for every file.
func (s *scan) reach(g *group, sp *span) int64 {
	if g.isFollowed && sp.end == g.head {
		return max(sp.to, s.checked)
	}
	return sp.to
}

// settle stores the reach of a group's spans, before checked ceases to apply to them.
func (s *scan) settle(g *group) {
	for _, sp := range g.spans {
		sp.to = s.reach(g, sp)
	}
}

func (s *scan) settleAll() {
	for _, g := range s.groups {
		s.settle(g)
	}
}

// addState begins a span. A member catches up before it sends a state, so the state has all writes from before taken.
func (s *scan) addState(g *group, p *part, taken int64) {
	s.settle(g)
	file := len(s.intact) - 1
	g.spans = append(g.spans, &span{from: p.Clock + 1, to: max(p.Clock, taken), end: p.Index, clock: p.Clock,
		cut: backup.Cut{State: p.Index, Last: p.Position}, first: file, last: file, catalog: p.catalog})
	g.head, g.isFollowed = max(g.head, p.Index), g.removed == never
	g.merge()
	if p.catalog == nil {
		return
	}
	g.created = 0
	for _, created := range p.catalog.Groups() {
		s.note(created.ID, p.catalog, p.Clock)
	}
	for id := range s.groups {
		s.note(id, p.catalog, p.Clock)
	}
}

// addLog extends the spans that a part of the log continues. A span that it does not continue is not settled: a file is
// missing, so the files since have not told the whole truth about the group.
func (s *scan) addLog(g *group, p *part) error {
	for _, sp := range g.spans {
		if p.After.Index > sp.end || p.Index <= sp.end {
			continue
		}
		if err := s.addChanges(sp, p.changes); err != nil {
			return err
		}
		if sp.clock < s.until && p.cut.Index > sp.end {
			sp.cut.Last, sp.last = p.cut, len(s.intact)-1
		}
		sp.to = max(s.reach(g, sp), p.Clock)
		sp.end, sp.clock = p.Index, max(sp.clock, p.Clock)
	}
	g.head, g.isFollowed = max(g.head, p.Index), g.removed == never
	g.merge()
	return nil
}

func (s *scan) addChanges(sp *span, changes []change) (err error) {
	for _, c := range changes {
		if c.index <= sp.end {
			continue
		}
		if sp.catalog, err = sp.catalog.After(c.command); err != nil {
			return err
		}
		s.note(c.group, sp.catalog, max(sp.clock, c.clock))
	}
	return nil
}

// note records what the catalog at some time says about a group. Members do not send the log of a removed group, so
// its last entries may be missing.
func (s *scan) note(id uint64, catalog *apply.Catalog, clock int64) {
	if _, exists := catalog.Group(id); exists {
		g := s.group(id)
		g.created = min(g.created, clock)
	} else if catalog.Removed(id) {
		g := s.group(id)
		s.settle(g)
		g.removed, g.isFollowed = min(g.removed, clock), false
	}
}

// merge drops the spans that an earlier span has caught up with.
func (g *group) merge() {
	for i := len(g.spans) - 1; i > 0; i-- {
		before, sp := g.spans[i-1], g.spans[i]
		if before.end >= sp.end && before.cut.State <= sp.cut.State {
			before.to = max(before.to, sp.to)
			g.spans = slices.Delete(g.spans, i, i+1)
		}
	}
}

func (g *group) existsAt(moment int64) bool { return g.created < moment && moment <= g.removed }

// cover returns a span for each group that existed at the wanted moment, or nil if the files so far lack one.
func (s *scan) cover() map[uint64]*span {
	spans := map[uint64]*span{}
	for id, g := range s.groups {
		if !g.existsAt(s.until) {
			continue
		}
		i := slices.IndexFunc(g.spans, func(sp *span) bool { return sp.from <= s.until && s.until <= s.reach(g, sp) })
		if i < 0 {
			return nil
		}
		spans[id] = g.spans[i]
	}
	if spans[apply.FirstGroup] == nil {
		return nil
	}
	return spans
}
