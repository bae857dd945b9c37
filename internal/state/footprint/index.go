package footprint

import (
	"cmp"
	"reflect"
	"strings"
)

// Index stores the footprints of all reads on one Map. The methods that record an access do nothing outside [Tracker.Run].
type Index struct {
	// Changes is the map's modification count at its last call to Changed.
	Changes uint64

	tracker  *Tracker
	root     *span
	accesses []interval // accesses by the running read
}

// NewIndex returns an empty Index.
func NewIndex(t *Tracker) *Index { return &Index{tracker: t} }

// point is a key or a sentinel position.
type point struct {
	place place
	// offset is -1 for the point just below key, which is the end of a range that excludes key. Otherwise it is 0.
	offset int8
	// The key is either text or number.
	text   string
	number uint64
}

// pointAt returns the point of a key, which must be a string or an integer.
func pointAt(key any) point {
	switch v := reflect.ValueOf(key); {
	case v.CanInt():
		return point{number: uint64(v.Int()) ^ 1<<63} // negative keys sort first
	case v.CanUint():
		return point{number: v.Uint()}
	default:
		return point{text: v.String()}
	}
}

type place int8

const (
	beforeAll place = iota - 1
	atKey
	afterAll
	atLength // a pseudo-key for the map's length
)

func (p point) compare(q point) int {
	if p.place != q.place {
		return int(p.place - q.place)
	}
	return cmp.Or(strings.Compare(p.text, q.text), cmp.Compare(p.number, q.number), int(p.offset-q.offset))
}

// interval includes both ends.
type interval struct{ from, to point }

// Key records a lookup of key, whether or not it exists.
func (x *Index) Key(key any) {
	if x.tracker.running.Load() != nil {
		x.record(pointAt(key), pointAt(key))
	}
}

// Length records an access to the map's length.
func (x *Index) Length() { x.record(point{place: atLength}, point{place: atLength}) }

// Scan identifies a recorded iteration. The zero value means that the iteration is not tracked.
type Scan int

// Range records an iteration over first <= key < end. A nil bound sets no limit.
func (x *Index) Range(first, end any) Scan {
	from, to := point{place: beforeAll}, point{place: afterAll}
	if first != nil {
		from = pointAt(first)
	}
	if end != nil {
		to = pointAt(end)
		to.offset = -1
	}
	if from.compare(to) > 0 {
		return 0 // no write can affect an empty range
	}
	return x.record(from, to)
}

// Stop shrinks the recorded range of an iteration that ended early, at the key last.
func (x *Index) Stop(s Scan, last any, isBackward bool) {
	if s == 0 || s > accessesMax {
		return
	}
	x.tracker.mu.Lock()
	defer x.tracker.mu.Unlock()
	switch {
	case int(s) > len(x.accesses): // an iter.Pull iterator may outlive its read
	case isBackward:
		x.accesses[s-1].from = pointAt(last)
	default:
		x.accesses[s-1].to = pointAt(last)
	}
}

func (x *Index) record(from, to point) Scan {
	t := x.tracker
	if t.running.Load() == nil {
		return 0
	}
	t.mu.Lock() // a read may start goroutines
	defer t.mu.Unlock()
	if len(x.accesses) == 0 {
		t.mu.accessed = append(t.mu.accessed, x)
	}
	if len(x.accesses) > accessesMax {
		x.accesses[accessesMax].cover(interval{from, to})
		return 0
	}
	x.accesses = append(x.accesses, interval{from, to})
	return Scan(len(x.accesses))
}

// accessesMax bounds the memory of a running read. All further accesses share the interval at this index, which Stop does not shrink.
const accessesMax = 1024

// cover extends l to include other.
func (l *interval) cover(other interval) {
	if other.from.compare(l.from) < 0 {
		l.from = other.from
	}
	if other.to.compare(l.to) > 0 {
		l.to = other.to
	}
}

// SpansMax limits a read's footprint on one map. Beyond it, the accesses are merged into one covering span.
const SpansMax = 32

func (x *Index) commit(r *Read) {
	accesses := x.accesses
	if x.accesses = accesses[:0]; len(accesses) > SpansMax {
		for _, l := range accesses {
			accesses[0].cover(l)
		}
		accesses, x.accesses = accesses[:1], nil
	}
	for _, l := range accesses {
		r.spans = append(r.spans, x.insert(l, r))
	}
	clear(accesses)
}

// Changed invalidates the reads that accessed key and, if isResized is set, those that accessed the map's length.
func (x *Index) Changed(key any, isResized bool) {
	t := x.tracker
	if t.count.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	x.invalidateAt(pointAt(key))
	if isResized {
		x.invalidateAt(point{place: atLength})
	}
}

func (x *Index) invalidateAt(p point) {
	for s := x.root.find(p); s != nil; s = x.root.find(p) {
		x.tracker.invalidateLocked(s.read)
	}
}
