package footprint

import "reflect"

// IsEmpty reports whether the tracker and the trees of its Maps have released all reads.
func (t *Tracker) IsEmpty() bool {
	for _, l := range t.links {
		notes := reflect.ValueOf(l).FieldByName("notes").Elem()
		if !notes.FieldByName("root").IsNil() || notes.FieldByName("accesses").Len() > 0 {
			return false
		}
	}
	return len(t.mu.fresh) == 0 && len(t.mu.accessed) == 0 && t.count.Load() == 0
}

// SpansMax is the number of accesses to one Map that are recorded exactly.
const SpansMax = spansMax
