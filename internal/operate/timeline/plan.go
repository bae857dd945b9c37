package timeline

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
)

// ErrNotCovered is returned by [PlanFor] if the directory does not cover the target time. [Scan] lists the covered ranges.
var ErrNotCovered = errors.New("timeline: the backup does not cover the requested time")

// Plan describes a point-in-time restore.
type Plan struct {
	Base  backup.Header // header of the full backup to start from
	Files []string      // verified, in order
	Cuts  map[uint64]backup.Cut
	// Identity is equal for two plans only if they have the same target time and write the same data. Adding files to the
	// directory does not change it.
	Identity []byte
	// Ahead is the maximum by which log timestamps were ahead of the sending member's clock.
	Ahead time.Duration
	// MayLackLogs is set if the plan crosses an accepted gap, or an unused number in the files of a release up to 0.6.
	MayLackLogs bool
}

// PlanFor returns the plan for the state just before target. It reads the newest full backup that contains no later writes, and
// the log from there to the first full backup after target. It reads other full backups only if a group needs their snapshot.
// With allowsGaps, a missing file prevents a plan only if a later one shows which entries it had.
func PlanFor(store backup.Store, dir string, target time.Time, allowsGaps bool) (*Plan, error) {
	checked, err := backup.ReadChecked(store, dir)
	if err != nil {
		return nil, err
	}
	files, err := backup.List(store, dir)
	if err != nil {
		return nil, err
	}
	s, base, err := findBase(store, files, target)
	if s == nil {
		return nil, cmp.Or(err, ErrNotCovered)
	}
	s.allowsGaps = allowsGaps
	s.findGaps(files, checked)
	for _, f := range files[base+1:] {
		if !f.IsFull || s.cover() == nil {
			if err := s.read(store, f); err != nil {
				return nil, err
			}
			continue
		}
		if s.latest >= s.until {
			break
		}
		// Only a member's clock indicates that the target time has passed. That clock may be fast, so keep reading the log.
		s.settleAll()
	}
	s.finish(checked)
	if spans := s.cover(); spans != nil {
		s.ahead = max(s.ahead, newestOffset(store, files))
		return s.plan(spans), nil
	}
	return nil, ErrNotCovered
}

// newestOffset returns content.ahead of the newest intact log file with a timestamp. While all clocks are ahead, they agree with the
// log, so only files written after the correction show that the timestamps around the target were wrong.
func newestOffset(store backup.Store, files []backup.File) time.Duration {
	for _, f := range slices.Backward(files) {
		if f.IsFull {
			continue
		}
		c, err := readContent(store, f.Path, never)
		if errors.Is(err, backup.ErrUnavailable) {
			break // the plan does not need this file
		}
		if err == nil && len(c.parts) > 0 && c.parts[0].Clock != 0 {
			return c.ahead()
		}
	}
	return 0
}

// findBase finds the newest intact full backup from which target can be restored. It returns a scan that has read the backup, or
// nil if there is none, and the backup's index in files. It also returns the index if that backup is archived.
func findBase(store backup.Store, files []backup.File, target time.Time) (*scan, int, error) {
	for i, f := range slices.Backward(files) {
		if !f.IsFull {
			continue
		}
		h, err := backup.ReadHeader(store, f.Path)
		if archived, ok := errors.AsType[*backup.ArchivedError](err); ok && archived.Modified.After(target) {
			continue
		}
		if errors.Is(err, backup.ErrUnavailable) {
			return nil, i, err
		}
		if err != nil || h.Taken.After(target) {
			continue
		}
		s := newScan(target.UnixNano())
		if err := s.read(store, f); err != nil {
			return nil, 0, err
		}
		if s.base != nil && s.base.earliestTime() <= s.until {
			return s, i, nil
		}
	}
	return nil, 0, nil
}

func (s *scan) plan(spans map[uint64]*span) *Plan {
	p := &Plan{Base: s.base.Header, Cuts: map[uint64]backup.Cut{}, Ahead: s.ahead, MayLackLogs: s.mayLackLogs,
		Identity: fmt.Appendf(nil, "%x until %d", s.base.digest, s.until)}
	last, hasState := 0, map[int]bool{}
	for _, id := range slices.Sorted(maps.Keys(spans)) {
		sp := spans[id]
		p.Cuts[id], last, hasState[sp.first] = sp.cut, max(last, sp.last), true
		p.Identity = fmt.Appendf(p.Identity, ", group %d from %d to %d in term %d", id, sp.cut.State, sp.cut.Last.Index, sp.cut.Last.Term)
	}
	for i, f := range s.intact[:last+1] {
		if !f.IsFull || hasState[i] {
			p.Files = append(p.Files, f.Path)
		}
	}
	return p
}
