// Package footprint tracks which watched reads a write invalidates. While a read runs, the state's Maps record the keys and
// ranges that it accesses. This read set is its footprint. The read becomes stale when a command modifies a key in it.
//
// Accesses to plain fields, such as a counter, cannot be intercepted. These fields are instead compared after each command, and
// any change invalidates all reads, as does replacing an entire Map. A state with pointers, slices or Go maps outside its
// Maps can change undetected, so it gets no Tracker.
//
// A command can modify what an element refers to without calling its Map, and any other element may share that memory. The
// Tracker therefore copies what a command obtains, and compares it afterwards. A difference invalidates every read that has obtained
// an element with references, and so does an element that is too expensive to copy.
package footprint

import (
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/connectraft/connect/internal/state/undo"
	"github.com/connectraft/connect/internal/state/value"
)

// Read is a tracked read.
type Read struct {
	// OnStale is called at most once per Run, when the result may have changed. It must not block or call into this package.
	OnStale func()

	tracker   atomic.Pointer[Tracker] // set by Run
	isDropped atomic.Bool
	spans     []*span // the footprint; guarded by the tracker's lock
}

// Map is implemented by the value.Sorted of a statemachine.Map.
type Map interface {
	// Index returns a new Index for this map.
	Index(*Tracker) Link
}

// Link connects one Map of the state to its Index.
type Link interface {
	// Attach makes the map report to the Index.
	Attach()
	// IsAttached reports whether the map has reported every modification since Attach.
	IsAttached() bool
}

// Tracker holds the footprints of one state machine's reads. Its methods must be called on the state machine's goroutine.
type Tracker struct {
	state *value.Type
	links []Link
	plain []*value.Saved

	running atomic.Pointer[Read] // the read being recorded, or nil
	count   atomic.Int64         // len(mu.fresh); commands skip the lock while it is 0

	// references has a span for each read that has obtained an element with references.
	references Index
	// obtained has the copies of what the running command has obtained, and isUncertain is set if
	// one is missing. mu guards both.
	obtained    undo.Memory
	isUncertain bool

	// mu is needed because other goroutines call Read.Drop. It also guards every Index.
	mu struct {
		sync.Mutex
		fresh    map[*Read]struct{} // the reads that are not stale
		accessed []*Index           // the indexes that the running read has added to
	}
}

// plainBytesMax bounds the plain fields that are compared after each command.
const plainBytesMax = 4 << 10

// New returns a Tracker for the state v, or nil if changes to its type cannot be tracked.
func New(state *value.Type, v reflect.Value) *Tracker {
	maps, _, ok := state.Parts(v)
	if !ok || v.Type().Size() > plainBytesMax || hasFloatKeys(maps) {
		return nil
	}
	t := &Tracker{state: state}
	t.mu.fresh, t.references.tracker = map[*Read]struct{}{}, t
	t.SetState(v)
	return t
}

// hasFloatKeys reports whether a Map can have a NaN key, which is possible for a float type with MarshalText. A Map treats NaN as
// equal to every key, so a write to one key could affect a read of another.
func hasFloatKeys(maps []value.Sorted) bool {
	return slices.ContainsFunc(maps, func(m value.Sorted) bool {
		_, key, _ := m.Types()
		return key.Kind() == reflect.Float32 || key.Kind() == reflect.Float64
	})
}

// SetState replaces the state with v, which must be addressable, and invalidates all reads.
func (t *Tracker) SetState(v reflect.Value) {
	t.InvalidateAll()
	maps, plain, _ := t.state.Parts(v)
	t.links, t.plain = nil, nil
	for _, m := range maps {
		t.links = append(t.links, m.(Map).Index(t))
	}
	for _, p := range plain {
		t.plain = append(t.plain, value.NewSaved(p))
	}
}

// NeedsElements reports whether a Map must call BeforeAccess. t may be nil.
func (t *Tracker) NeedsElements(isCommand bool) bool {
	return t != nil && (t.running.Load() != nil || isCommand && t.count.Load() > 0)
}

// BeforeAccess must be called before a Map exposes an element with references. isOpaque is set if
// layout omits some of them.
func (t *Tracker) BeforeAccess(layout *undo.Layout, isOpaque bool, elem unsafe.Pointer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch x := &t.references; {
	case t.running.Load() != nil:
		if len(x.accesses) == 0 {
			x.accesses, t.mu.accessed = append(x.accesses, interval{}), append(t.mu.accessed, x)
		}
	case x.root != nil && !t.isUncertain:
		t.isUncertain = isOpaque || !t.obtained.SaveSmall(layout, elem)
	}
}

// AfterCommand detects changes that no Map has reported. t may be nil.
func (t *Tracker) AfterCommand() {
	if t == nil {
		return
	}
	if t.count.Load() > 0 && !t.isIntact() {
		t.InvalidateAll()
	}

	if changed, _ := t.obtained.Changes(); changed > 0 || t.isUncertain {
		t.references.Changed("", false) // the key of the zero interval
	}
	t.obtained.Reset()
	t.isUncertain = false
}

func (t *Tracker) isIntact() bool {
	for _, l := range t.links {
		if !l.IsAttached() {
			return false
		}
	}
	for _, p := range t.plain {
		if !p.IsUnchanged() {
			return false
		}
	}
	return true
}

// Run calls read and records its accesses as the footprint of r. It returns the number of spans in the footprint.
func (t *Tracker) Run(r *Read, read func()) (spans int) {
	if t.count.Load() == 0 { // AfterCommand was skipped, so the baseline is out of date
		for _, l := range t.links {
			l.Attach()
		}
		for _, p := range t.plain {
			p.Save()
		}
	}
	r.tracker.Store(t)
	t.running.Store(r)
	defer func() { spans = t.finish(r) }() // also after a panic, which fails only this read
	read()
	return 0
}

func (t *Tracker) finish(r *Read) (spans int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running.Store(nil)
	t.removeLocked(r)
	for _, l := range t.mu.accessed {
		l.commit(r)
	}
	clear(t.mu.accessed)
	t.mu.accessed = t.mu.accessed[:0]
	t.mu.fresh[r] = struct{}{}
	t.count.Store(int64(len(t.mu.fresh)))
	if r.isDropped.Load() {
		t.removeLocked(r)
	}
	return len(r.spans)
}

// Drop permanently stops tracking r. It may be called from any goroutine, even during Run.
func (r *Read) Drop() {
	r.isDropped.Store(true)
	if t := r.tracker.Load(); t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.removeLocked(r)
	}
}

func (t *Tracker) removeLocked(r *Read) {
	for _, s := range r.spans {
		s.remove()
	}
	clear(r.spans)
	r.spans = r.spans[:0]
	delete(t.mu.fresh, r)
	t.count.Store(int64(len(t.mu.fresh)))
}

// invalidateLocked marks a read as stale and removes its footprint, so further writes cost nothing until it runs again.
func (t *Tracker) invalidateLocked(r *Read) {
	t.removeLocked(r)
	r.OnStale()
}

// InvalidateAll marks all reads as stale. t may be nil.
func (t *Tracker) InvalidateAll() {
	if t == nil {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	for r := range t.mu.fresh {
		t.invalidateLocked(r)
	}
}
