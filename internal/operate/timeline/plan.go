package timeline

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
)

// ErrNotKept is returned by [PlanFor] for a moment that the directory cannot restore. [Survey] says which ones it can.
var ErrNotKept = errors.New("timeline: the backup does not cover the requested time")

// Plan says how to restore a moment.
type Plan struct {
	Base  backup.Header // of the whole backup that it begins with
	Files []string      // verified, in order
	Cuts  map[uint64]backup.Cut
	// Identity is the same for two plans only if they have the same moment and write the same data. Later files of the
	// directory do not change it.
	Identity []byte
	// Ahead is how far the times in the log were ahead of the clock of the member that sent them, at most.
	Ahead time.Duration
}

// PlanFor returns the plan for the state just before a moment. It reads the newest whole backup that has nothing after
// the moment, and the log from there to the next whole backup after the moment. It reads other whole backups only if a
// group needs a state from them.
func PlanFor(dir string, moment time.Time) (*Plan, error) {
	checked := backup.ReadChecked(dir)
	files, err := backup.List(dir)
	if err != nil {
		return nil, err
	}
	s, base := findBase(files, moment)
	if s == nil {
		return nil, ErrNotKept
	}
	for _, f := range files[base+1:] {
		if !f.IsWhole || s.cover() == nil {
			s.read(f)
			continue
		}
		if s.latest >= s.until {
			break
		}
		// So far only the clock of a member says that the moment has passed. It may be ahead, so the log is read further.
		s.settleAll()
	}
	s.finish(checked)
	if spans := s.cover(); spans != nil {
		return s.plan(spans), nil
	}
	return nil, ErrNotKept
}

// findBase returns the newest intact whole backup that can be the base of a moment, and a scan that has read it. The
// scan is nil if there is none.
func findBase(files []backup.File, moment time.Time) (*scan, int) {
	for i, f := range slices.Backward(files) {
		if !f.IsWhole {
			continue
		}
		if h, err := backup.ReadHeader(f.Path); err != nil || h.Taken.After(moment) {
			continue
		}
		s := newScan(moment.UnixNano())
		if s.read(f); s.base != nil && s.base.begins() <= s.until {
			return s, i
		}
	}
	return nil, 0
}

func (s *scan) plan(spans map[uint64]*span) *Plan {
	p := &Plan{Base: s.base.Header, Cuts: map[uint64]backup.Cut{}, Ahead: s.ahead,
		Identity: fmt.Appendf(nil, "%x until %d", s.base.digest, s.until)}
	last, hasState := 0, map[int]bool{}
	for _, id := range slices.Sorted(maps.Keys(spans)) {
		sp := spans[id]
		p.Cuts[id], last, hasState[sp.first] = sp.cut, max(last, sp.last), true
		p.Identity = fmt.Appendf(p.Identity, ", group %d from %d to %d in term %d", id, sp.cut.State, sp.cut.Last.Index, sp.cut.Last.Term)
	}
	for i, f := range s.intact[:last+1] {
		if !f.IsWhole || hasState[i] {
			p.Files = append(p.Files, f.Path)
		}
	}
	return p
}
