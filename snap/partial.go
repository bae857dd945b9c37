package snap

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// partialsKept is how many idle partial files a group keeps, the most recently used ones. Two leaders may offer
// their snapshots alternately.
const partialsKept = 2

// partials tracks the partial files: snapshots that are being received, or whose transfer was interrupted. A
// file is claimed by at most one goroutine at a time; otherwise it is idle.
type partials struct {
	mu    sync.Mutex // never held across I/O
	files map[string]*partial
	uses  uint64
}

// partial is one partial file. partials.mu guards all fields but name.
type partial struct {
	name        string
	id          identity
	released    chan struct{} // closed when the claim ends; nil while the file is idle
	removeLater bool          // remove the file when the claim ends
	lastUse     uint64        // partials.uses at the last claim
}

// partialName includes the digest, because two nodes may have different files for the same index.
func partialName(m Manifest) string {
	return m.identity().name() + "." + hex.EncodeToString(m.Digest[:]) + partSuffix
}

// parsePartialName is the inverse of partialName, and rejects every other name.
func parsePartialName(name string) (identity, bool) {
	rest, isPartial := strings.CutSuffix(name, partSuffix)
	if !isPartial || len(rest) <= 2*digestBytes {
		return identity{}, false
	}
	file, digest := rest[:len(rest)-2*digestBytes-1], rest[len(rest)-2*digestBytes:]
	id, ok := parseName(file)
	b, err := hex.DecodeString(digest)
	return id, ok && err == nil && name == fmt.Sprintf("%s.%x%s", file, b, partSuffix)
}

func (p *partials) discover(name string, id identity) { p.files[name] = &partial{name: name, id: id} }

func (p *partials) names() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.files))
}

func (p *partials) forget(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.files, name)
}

// claim claims the file with a name. If it is claimed already, claim returns a channel that is closed when that
// claim ends.
func (p *partials) claim(name string, id identity) (*partial, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.files[name]
	if f == nil {
		f = &partial{name: name, id: id}
		p.files[name] = f
	}
	if f.released != nil {
		return nil, f.released
	}
	f.released = make(chan struct{})
	p.uses++
	f.lastUse = p.uses
	return f, nil
}

// claimIdle claims the idle files of a group up to index. Files that are claimed already are marked for
// removal.
func (p *partials) claimIdle(group, index uint64) (idle []*partial) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.files {
		switch {
		case f.id.group != group || f.id.index > index:
		case f.released != nil:
			f.removeLater = true
		default:
			f.released = make(chan struct{})
			idle = append(idle, f)
		}
	}
	return idle
}

// claimSurplus claims the idle files of a group, except for the partialsKept most recently used.
func (p *partials) claimSurplus(group uint64) []*partial {
	p.mu.Lock()
	defer p.mu.Unlock()
	var idle []*partial
	for _, f := range p.files {
		if f.id.group == group && f.released == nil {
			idle = append(idle, f)
		}
	}
	slices.SortFunc(idle, func(a, b *partial) int { return cmp.Compare(b.lastUse, a.lastUse) })
	idle = idle[min(len(idle), partialsKept):]
	for _, f := range idle {
		f.released = make(chan struct{})
	}
	return idle
}

// unclaim makes a claimed file idle. If the file is marked for removal, it reports false and the claim stays.
func (p *partials) unclaim(f *partial) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.removeLater {
		return false
	}
	close(f.released)
	f.released = nil
	return true
}

// unclaimRemoved ends the claim on a file that no longer exists.
func (p *partials) unclaimRemoved(f *partial) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.files, f.name)
	close(f.released)
}

// claimPartial claims the partial file of a snapshot, and waits while another goroutine has it.
func (s *Store) claimPartial(ctx context.Context, m Manifest) (*partial, error) {
	for {
		if s.isClosed() {
			return nil, ErrClosed
		}
		f, busy := s.partials.claim(partialName(m), m.identity())
		if f != nil {
			return f, nil
		}
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// releasePartial ends the claim on a partial file. It removes the file unless keep is set and the file is not
// empty.
func (s *Store) releasePartial(f *partial, keep bool) error {
	path := filepath.Join(s.dir, f.name)
	if info, err := os.Stat(path); keep && err == nil && info.Size() > 0 && s.partials.unclaim(f) {
		s.removeAll(s.partials.claimSurplus(f.id.group))
		return nil
	}
	err := os.Remove(path)
	s.partials.unclaimRemoved(f)
	if errors.Is(err, os.ErrNotExist) {
		return nil // it was renamed to the snapshot
	}
	return err
}

// RemovePartials removes the partial files of a group up to index. Call it once a snapshot or the log covers
// index.
func (s *Store) RemovePartials(group, index uint64) {
	s.removeAll(s.partials.claimIdle(group, index))
}

func (s *Store) removeAll(claimed []*partial) {
	for _, f := range claimed {
		if err := s.releasePartial(f, false); err != nil {
			s.logger.Warn("failed to remove partial snapshot", "file", f.name, "error", err)
		}
	}
}

// PartialGroups returns the groups that have a partial file, in order.
func (s *privateStore) PartialGroups() []uint64 {
	s.partials.mu.Lock()
	defer s.partials.mu.Unlock()
	var groups []uint64
	for _, f := range s.partials.files {
		groups = append(groups, f.id.group)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}
