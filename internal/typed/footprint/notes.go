package footprint

import "cmp"

// Notes are the footprints on one Map. The methods that note a look do nothing outside [Tracker.Run].
type Notes[K cmp.Ordered] struct {
	// Changes is the map's own count of its changes when it last reported one.
	Changes uint64

	tracker *Tracker
	root    *span[K]
	looks   []interval[K] // of the running read
}

// NewNotes returns empty notes.
func NewNotes[K cmp.Ordered](t *Tracker) *Notes[K] { return &Notes[K]{tracker: t} }

// point is a key, or one of the places around all keys.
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
	atLength // stands for the number of keys
)

func (p point[K]) compare(q point[K]) int {
	if p.place != q.place {
		return int(p.place - q.place)
	}
	return cmp.Or(cmp.Compare(p.key, q.key), int(p.offset-q.offset))
}

// interval includes both ends.
type interval[K cmp.Ordered] struct{ from, to point[K] }

// Key notes a look at one key, whether the map has it or not.
func (n *Notes[K]) Key(key K) { n.look(point[K]{key: key}, point[K]{key: key}) }

// Length notes a look at the number of keys.
func (n *Notes[K]) Length() { n.look(point[K]{place: atLength}, point[K]{place: atLength}) }

// Scan identifies a noted loop over the map. The zero value is a loop that is not noted.
type Scan int

// Range describes a loop over the keys with From <= key < To. The zero value covers all keys in ascending order.
type Range[K cmp.Ordered] struct {
	From, To       K
	HasFrom, HasTo bool
	IsBackward     bool
}

// EndsBefore reports whether the loop ends before it reaches key.
func (r *Range[K]) EndsBefore(key K) bool {
	if r.IsBackward {
		return r.HasFrom && key < r.From
	}
	return r.HasTo && key >= r.To
}

// Range adds the keys of a loop to the footprint.
func (n *Notes[K]) Range(r Range[K]) Scan {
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
	return n.look(from, to)
}

// Stop notes that a loop has ended early, and removes the keys that it did not reach from the footprint.
func (n *Notes[K]) Stop(s Scan, last K, isBackward bool) {
	if s == 0 {
		return
	}
	n.tracker.mu.Lock()
	defer n.tracker.mu.Unlock()
	switch {
	case int(s) > len(n.looks): // a loop of iter.Pull may outlast its read
	case isBackward:
		n.looks[s-1].from = point[K]{key: last}
	default:
		n.looks[s-1].to = point[K]{key: last}
	}
}

func (n *Notes[K]) look(from, to point[K]) Scan {
	t := n.tracker
	if t.running.Load() == nil {
		return 0
	}
	t.mu.Lock() // a read may have goroutines of its own
	defer t.mu.Unlock()
	if len(n.looks) == 0 {
		t.mu.looked = append(t.mu.looked, n)
	}
	n.looks = append(n.looks, interval[K]{from, to})
	return Scan(len(n.looks))
}

// spansMax bounds the footprint of a read on one map. A read with more looks gets one span that covers them all.
const spansMax = 32

func (n *Notes[K]) place(r *Read) {
	looks := n.looks
	if n.looks = looks[:0]; len(looks) > spansMax {
		all := &looks[0]
		for _, l := range looks {
			if l.from.compare(all.from) < 0 {
				all.from = l.from
			}
			if l.to.compare(all.to) > 0 {
				all.to = l.to
			}
		}
		looks, n.looks = looks[:1], nil
	}
	for _, l := range looks {
		r.spans = append(r.spans, n.insert(l, r))
	}
	clear(looks)
}

// Changed makes the reads stale that have looked at a key, and if isResized those that have looked at the number of keys.
func (n *Notes[K]) Changed(key K, isResized bool) {
	t := n.tracker
	if t.count.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	n.staleAt(point[K]{key: key})
	if isResized {
		n.staleAt(point[K]{place: atLength})
	}
}

func (n *Notes[K]) staleAt(p point[K]) {
	for s := n.root.find(p); s != nil; s = n.root.find(p) {
		n.tracker.staleLocked(s.read)
	}
}
