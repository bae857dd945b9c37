package value

import (
	"reflect"
	"slices"
	"unsafe"
)

// MayShare reports whether the elements of two maps of a state can reach a common target.
func (f *MapField) MayShare(other *MapField) bool {
	return f.of.elem.contains(map[*Type]bool{}, func(part *Type) bool {
		return part.class != nil && other.of.elem.reaches(part.goType)
	})
}

// reaches reports whether a value of the type can hold a reference that converts to the type of.
func (t *Type) reaches(of reflect.Type) bool {
	return t.contains(map[*Type]bool{}, func(part *Type) bool {
		return part.class != nil && part.goType.ConvertibleTo(of)
	})
}

// Reach finds the pointer targets and Go maps that some values refer to, directly or not. It visits
// each only once.
type Reach struct {
	// Ranks has, by the address of each target, the rank of the first value that has reached it.
	Ranks map[unsafe.Pointer]int
	// Leaves has the targets whose own references are not followed.
	Leaves map[unsafe.Pointer]bool

	wanted   []reflect.Type
	isWanted map[*Type]bool // caches whether a type reaches one of wanted
	seen     map[reference]bool
	rank     int
}

// NewReach returns a Reach that may skip all but the wanted types of pointers and Go maps.
func NewReach(wanted []reflect.Type) *Reach {
	return &Reach{Ranks: map[unsafe.Pointer]int{}, Leaves: map[unsafe.Pointer]bool{},
		wanted: wanted, isWanted: map[*Type]bool{}, seen: map[reference]bool{}}
}

// AddElement adds an element of a map.
func (r *Reach) AddElement(f *MapField, elem unsafe.Pointer, rank int) {
	r.rank = rank
	r.visitPart(f.of.elem, nil, elem)
}

// AddFields adds the fields outside the maps of a state.
func (r *Reach) AddFields(state *Outline, rank int) {
	r.rank = rank
	for _, p := range slices.Concat(state.pieces...) {
		if p.of != nil {
			r.visitPart(p.of, nil, p.at)
		}
	}
}

func (r *Reach) visitPart(t *Type, _ *field, at unsafe.Pointer) {
	if _, isKnown := r.isWanted[t]; !isKnown {
		r.isWanted[t] = slices.ContainsFunc(r.wanted, t.reaches)
	}
	if !r.isWanted[t] {
		return
	}

	if ref, isReference := t.referenceAt(at); isReference {
		if r.seen[ref] {
			return
		}
		r.seen[ref] = true
		if _, isRanked := r.Ranks[ref.at]; !isRanked && t.class != nil {
			r.Ranks[ref.at] = r.rank
		}
		if r.Leaves[ref.at] {
			return
		}
	}
	t.eachPart(at, r)
}
