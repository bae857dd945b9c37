package backing

import (
	"slices"

	"github.com/connectraft/connect/internal/state/tree"
)

// KeysPerBatch is the number of keys that a scan should collect in memory before it starts a [Selection].
const KeysPerBatch = 1 << 12

// Selection remembers which entries of an ascending scan were selected. It needs one bit for each, and no disk space, because a second
// scan finds their keys. If a key is about to be added or removed meanwhile, it loads the selected keys into memory instead.
type Selection struct {
	// of is nil once keys has replaced bits.
	of    *Map
	start string
	bits  []uint64
	count int
	keys  []any
}

// Select starts a selection at the entry that a scan is about to visit.
func (m *Map) Select(key any) *Selection {
	s := &Selection{of: m, start: SortKey(key)}
	m.selections = append(m.selections, s)
	return s
}

// Add records the next entry of the scan, which belongs to m. That differs from the selection's Map if the command has replaced it.
func (s *Selection) Add(m *Map, key any, isSelected bool) {
	if m != s.of {
		s.loadKeys()
	}
	if s.of == nil {
		if isSelected {
			s.keys = append(s.keys, key)
		}
		return
	}
	if s.count%64 == 0 {
		s.bits = append(s.bits, 0)
	}
	if isSelected {
		s.bits[s.count/64] |= 1 << (s.count % 64)
	}
	s.count++
}

// Drain ends the selection, and calls visit for each selected key. visit may delete that key.
func (s *Selection) Drain(visit func(key any)) {
	m := s.of
	if m == nil {
		for _, key := range s.keys {
			visit(key)
		}
		return
	}
	s.of, m.selections = nil, slices.DeleteFunc(m.selections, func(other *Selection) bool { return other == s })
	for bound, i := s.start, 0; i < s.count; {
		batch := m.Table.Scan(bound, false, min(scanEntriesMax, s.count-i))
		for _, entry := range batch {
			if s.bits[i/64]&(1<<(i%64)) != 0 {
				visit(m.keyOf(entry))
			}
			i++
		}
		bound = Successor(batch[len(batch)-1].Key)
	}
}

func (s *Selection) loadKeys() {
	if s.of != nil {
		s.Drain(func(key any) { s.keys = append(s.keys, key) })
	}
}

// keyOf returns the key of an entry. The table has no current encoding of an element that the command has set.
func (m *Map) keyOf(entry Entry) any {
	pair := m.live[entry.Key].pair
	if pair == nil {
		pair = m.decode(entry.Encoded)
	}
	key, _ := tree.Fields(pair)
	return key.Interface()
}

// beforeChange keeps the selections valid if a key is about to appear or to disappear.
func (m *Map) beforeChange(sortKey string, willExist bool) {
	if len(m.selections) == 0 || (m.Table.Get(sortKey) != nil) == willExist {
		return
	}
	for len(m.selections) > 0 {
		m.selections[0].loadKeys()
	}
}
