package footprint

import "cmp"

// Index stores the footprints of all reads on one Map. The methods that record an access do nothing outside [Tracker.Run].
type Index[K cmp.Ordered] struct {
	// Changes is the map's modification count at its last call to Changed.
	Changes uint64

	tracker  *Tracker
	root     *span[K]
	accesses []interval[K] // accesses by the running read
}

// NewIndex returns an empty Index.
func NewIndex[K cmp.Ordered](t *Tracker) *Index[K] { return &Index[K]{tracker: t} }

// point is a key or a sentinel position.
type point[K cmp.Ordered] struct {
	place place
	// offset is -1 for the point just below key, which is the end of a range that excludes key. Otherwise it is 0.
	offset int8
	key    K
}

type place int8

const (
	beforeAll place = iota - 1
	atKey
	afterAll
	atLength // a pseudo-key for the map's length
)

func (p point[K]) compare(q point[K]) int {
	if p.place != q.place {
		return int(p.place - q.place)
	}
	return cmp.Or(cmp.Compare(p.key, q.key), int(p.offset-q.offset))
}

// interval includes both ends.
type interval[K cmp.Ordered] struct{ from, to point[K] }

// Key records a lookup of key, whether or not it exists.
func (x *Index[K]) Key(key K) { x.record(point[K]{key: key}, point[K]{key: key}) }

// Length records an access to the map's length.
func (x *Index[K]) Length() { x.record(point[K]{place: atLength}, point[K]{place: atLength}) }

// Scan identifies a recorded iteration. The zero value means that the iteration is not tracked.
type Scan int

// Range describes an iteration over From <= key < To. The zero value covers all keys in ascending order.
type Range[K cmp.Ordered] struct {
	From, To       K
	HasFrom, HasTo bool
	IsBackward     bool
}

// EndsBefore reports whether the iteration ends before reaching key.
func (r *Range[K]) EndsBefore(key K) bool {
	if r.IsBackward {
		return r.HasFrom && key < r.From
	}
	return r.HasTo && key >= r.To
}

// Range records an iteration over r.
func (x *Index[K]) Range(r Range[K]) Scan {
	from, to := point[K]{place: beforeAll}, point[K]{place: afterAll}
	if r.HasFrom {
		from = point[K]{key: r.From}
	}
	if r.HasTo {
		to = point[K]{key: r.To, offset: -1}
	}
	if from.compare(to) > 0 {
		return 0 // no write can affect an empty range
	}
	return x.record(from, to)
}

// Stop shrinks the recorded range of an iteration that ended early, at the key last.
func (x *Index[K]) Stop(s Scan, last K, isBackward bool) {
	if s == 0 {
		return
	}
	x.tracker.mu.Lock()
	defer x.tracker.mu.Unlock()
	switch {
	case int(s) > len(x.accesses): // an iter.Pull iterator may outlive its read
	case isBackward:
		x.accesses[s-1].from = point[K]{key: last}
	default:
		x.accesses[s-1].to = point[K]{key: last}
	}
}

func (x *Index[K]) record(from, to point[K]) Scan {
	t := x.tracker
	if t.running.Load() == nil {
		return 0
	}
	t.mu.Lock() // a read may start goroutines
	defer t.mu.Unlock()
	if len(x.accesses) == 0 {
		t.mu.accessed = append(t.mu.accessed, x)
	}
	x.accesses = append(x.accesses, interval[K]{from, to})
	return Scan(len(x.accesses))
}

// spansMax limits a read's footprint on one map. Beyond it, the accesses are merged into one covering span.
const spansMax = 32

func (x *Index[K]) commit(r *Read) {
	accesses := x.accesses
	if x.accesses = accesses[:0]; len(accesses) > spansMax {
		all := &accesses[0]
		for _, l := range accesses {
			if l.from.compare(all.from) < 0 {
				all.from = l.from
			}
			if l.to.compare(all.to) > 0 {
				all.to = l.to
			}
		}
		accesses, x.accesses = accesses[:1], nil
	}
	for _, l := range accesses {
		r.spans = append(r.spans, x.insert(l, r))
	}
	clear(accesses)
}

// Changed invalidates the reads that accessed key and, if isResized is set, those that accessed the map's length.
func (x *Index[K]) Changed(key K, isResized bool) {
	t := x.tracker
	if t.count.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	x.invalidateAt(point[K]{key: key})
	if isResized {
		x.invalidateAt(point[K]{place: atLength})
	}
}

func (x *Index[K]) invalidateAt(p point[K]) {
	for s := x.root.find(p); s != nil; s = x.root.find(p) {
		x.tracker.invalidateLocked(s.read)
	}
}
