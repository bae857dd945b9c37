package timeline

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/operate/backup"
)

const never = math.MaxInt64

// scan reads the files of a directory in order, starting at a full backup. Its memory grows with the number of
// groups and of files, but not with their sizes.
type scan struct {
	until    int64 // target time
	groups   map[uint64]*group
	history  backup.History
	base     *content      // first intact full backup
	intact   []backup.File // intact files, starting with base
	fileErrs []error       // errors for the first few unusable files
	// checked is the last time at which a poll confirmed that the tracked groups had no further entries.
	checked int64
	latest  int64 // latest timestamp in any log range
	// ahead is reported as Plan.Ahead.
	ahead time.Duration
	// afterGap has a key for each file that follows an unexplained number, and is true if that counts as a missing log backup. It
	// applies only to files that do not name their predecessor.
	afterGap map[uint64]bool
	// files lists the directory, and lastFull is the number of the last intact full backup that was read.
	files    []backup.File
	lastFull uint64
	// allowsGaps makes the scan assume that a missing file had no entries for idle groups. mayLackLogs is reported in the Plan.
	allowsGaps, mayLackLogs bool
}

// group accumulates the coverage of one Raft group.
type group struct {
	created, removed int64  // the group exists during (created, removed]
	head             uint64 // highest index seen in any file
	isTracked        bool   // if set, absence from a log backup means that the group had no new entries
	spans            []*span
}

// span is a snapshot and the contiguous log that follows it.
type span struct {
	from, to int64  // covered time range, inclusive
	end      uint64 // the index of its last entry
	clock    int64  // the replicated time at end
	cut      backup.Cut
	first    int            // index in scan.intact of the file that contains the snapshot
	last     int            // index in scan.intact of the file that contains cut.Last
	catalog  *apply.Catalog // catalog as of end; set only for group 1
}

// fileErrorsMax bounds how many unusable files are reported.
const fileErrorsMax = 8

func newScan(until int64) *scan { return &scan{until: until, groups: map[uint64]*group{}} }

func (s *scan) group(id uint64) *group {
	if s.groups[id] == nil {
		s.groups[id] = &group{created: never, removed: never}
	}
	return s.groups[id]
}

// read adds the next file. The scan continues after an unusable file, because later files may start new spans.
// It fails only if the store is unavailable, since skipping an intact file could give each member a different plan.
func (s *scan) read(store backup.Store, f backup.File) error {
	if s.base == nil && !f.IsFull {
		return nil
	}
	c, err := readContent(store, f.Path, s.until)
	isGap, isSuspect := s.afterGap[f.Number]
	if err == nil && c.Previous != 0 {
		isGap, isSuspect = c.LacksPrevious(s.files, s.lastFull), false
	}
	if err == nil && f.IsFull { // its snapshots show whether entries are missing before it
		isGap, isSuspect = false, false
	}
	if isGap && !s.allowsGaps {
		s.skip(backup.File{Number: f.Number - 1})
	} else if isGap || isSuspect {
		s.mayLackLogs = s.mayLackLogs || s.cover() == nil
	}
	if err == nil {
		if err = s.history.Add(&c.Header); err == nil {
			err = s.add(f, c)
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	if err == nil || errors.Is(err, backup.ErrUnavailable) {
		return err
	}
	if len(s.fileErrs) < fileErrorsMax {
		s.fileErrs = append(s.fileErrs, err)
	}
	s.skip(f)
	return nil
}

// findGaps sets afterGap. An unused number belongs either to a failed or removed full backup, or to a missing log backup. Unless
// the count in checked rules out the latter, an idle group is covered after that number only if its next snapshot or log range
// shows that it had no writes.
//
// After the latest full backup, an idle group has no such evidence, so an unused number counts only if checked shows that log
// backups are missing.
func (s *scan) findGaps(files []backup.File, checked *backup.Header) {
	var latestFull uint64
	for _, f := range files {
		if f.IsFull {
			latestFull = f.Number
		}
	}
	if checked == nil {
		checked = new(backup.Header)
	}
	lacksFiles := checked.Base > latestFull || checked.LacksLogs(files)
	hasCount := !lacksFiles && checked.Base >= files[0].Number
	s.files, s.afterGap = files, map[uint64]bool{}
	for i, f := range files[1:] {
		isConsecutive := f.Number <= files[i].Number+1
		isCounted := hasCount && checked.Base < f.Number && f.Number <= checked.Follows
		if !isConsecutive && !isCounted {
			s.afterGap[f.Number] = lacksFiles || f.Number < latestFull
		}
	}
}

// skip accounts for a file that cannot be used.
func (s *scan) skip(f backup.File) {
	if !f.IsFull { // the file may have contained entries for any group
		s.settleAll()
		for _, g := range s.groups {
			g.isTracked = false
		}
	}
}

func (s *scan) add(f backup.File, c *content) error {
	s.base, s.intact = cmp.Or(s.base, c), append(s.intact, f)
	if f.IsFull {
		s.lastFull = f.Number
	}
	s.ahead = max(s.ahead, c.ahead())
	taken := c.Taken.UnixNano()
	for i := range c.parts {
		p := &c.parts[i]
		g := s.group(p.ID)
		switch {
		case p.IsLost():
			s.settle(g)
			g.isTracked = false
		case !p.IsLog():
			s.addState(g, p, taken)
		default:
			if err := s.addLog(g, p); err != nil {
				return err
			}
			s.latest = max(s.latest, p.Clock)
		}
	}
	if !f.IsFull && !c.Lagging && !c.Partial {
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

// coveredUntil returns the last time that a span covers. Deriving it from checked avoids updating every group for every file.
func (s *scan) coveredUntil(g *group, sp *span) int64 {
	if g.isTracked && sp.end == g.head {
		return max(sp.to, s.checked)
	}
	return sp.to
}

// settle stores the current end time of a group's spans. Call it before checked stops applying to them.
func (s *scan) settle(g *group) {
	for _, sp := range g.spans {
		sp.to = s.coveredUntil(g, sp)
	}
}

func (s *scan) settleAll() {
	for _, g := range s.groups {
		s.settle(g)
	}
}

// addState starts a span. A member catches up before sending a snapshot, so the snapshot includes all writes before taken.
func (s *scan) addState(g *group, p *part, taken int64) {
	s.settle(g)
	file := len(s.intact) - 1
	g.spans = append(g.spans, &span{from: p.Clock + 1, to: max(p.Clock, taken), end: p.Index, clock: p.Clock,
		cut: backup.Cut{State: p.Index, Last: p.Position}, first: file, last: file, catalog: p.catalog})
	g.head, g.isTracked = max(g.head, p.Index), g.removed == never
	g.merge()
	if p.catalog == nil {
		return
	}
	g.created = 0
	for _, created := range p.catalog.Groups() {
		s.updateLifetime(created.ID, p.catalog, p.Clock)
	}
	for id := range s.groups {
		s.updateLifetime(id, p.catalog, p.Clock)
	}
}

// addLog extends the spans that are contiguous with a log range. Other spans are not settled: a file is missing, so the group's
// absence from the intervening files does not prove that it was idle.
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
		sp.to = max(s.coveredUntil(g, sp), p.Clock)
		sp.end, sp.clock = p.Index, max(sp.clock, p.Clock)
	}
	g.head, g.isTracked = max(g.head, p.Index), g.removed == never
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
		s.updateLifetime(c.group, sp.catalog, max(sp.clock, c.clock))
	}
	return nil
}

// updateLifetime records a group's creation or removal, given the catalog at time clock. Members do not send the log of a removed
// group, so its last entries may be missing.
func (s *scan) updateLifetime(id uint64, catalog *apply.Catalog, clock int64) {
	if _, exists := catalog.Group(id); exists {
		g := s.group(id)
		g.created = min(g.created, clock)
	} else if catalog.Removed(id) {
		g := s.group(id)
		s.settle(g)
		g.removed, g.isTracked = min(g.removed, clock), false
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

func (g *group) existsAt(t int64) bool { return g.created < t && t <= g.removed }

// cover returns a span for each group that existed at the target time, or nil if the files so far lack one.
func (s *scan) cover() map[uint64]*span {
	spans := map[uint64]*span{}
	for id, g := range s.groups {
		if !g.existsAt(s.until) {
			continue
		}
		i := slices.IndexFunc(g.spans, func(sp *span) bool { return sp.from <= s.until && s.until <= s.coveredUntil(g, sp) })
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
