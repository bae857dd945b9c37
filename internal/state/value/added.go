package value

import (
	"reflect"
	"slices"
	"unsafe"
)

// AddedFields has a checksum for each struct field, at any depth of a state, that an earlier version
// of the state's type lacks. The keys are the paths of the fields.
//
// Zero and empty values add nothing to a checksum. In the elements of a collection, a new field is
// zero until a command fills it, so the checksum does not depend on which elements are sampled.
type AddedFields map[string]uint64

// AddedFields returns the checksums of the fields of v, which must be addressable, that earlier lacks.
// It searches about budget values of each field of v. The result is nil if v is unreadable.
func (t *Type) AddedFields(v reflect.Value, budget int, earlier Structure) AddedFields {
	defer func() { _ = recover() }() // as in Type.digest

	parts := []int{0}
	if t.kind == KindStruct {
		parts = earlier[0]
	}

	r := addedReader{AddedFields{}, digester{sizes: map[*Type]digestSize{}, byKey: true}, map[*Type]uint64{}}
	for i, f := range t.stateFields() {
		if i < len(parts) {
			r.search(f.Type, unsafe.Add(address(v), f.offset), budget, earlier, parts[i])
		} else {
			r.add(f, address(v))
		}
	}
	return r.sums
}

// ChangedSince returns the sorted paths of the fields that have changed since before.
func (a AddedFields) ChangedSince(before AddedFields) (paths []string) {
	for path, sum := range a {
		if before != nil && sum != before[path] {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

// addedReader computes one result of Type.AddedFields.
type addedReader struct {
	sums   AddedFields
	values digester
	// zeros caches the checksum of each type's zero value.
	zeros map[*Type]uint64
}

// search adds the fields inside the variable at that its counterpart earlier[part] lacks.
func (r *addedReader) search(t *Type, at unsafe.Pointer, budget int, earlier Structure, part int) {
	copies, added := map[typePair]*Type{}, map[*Type][]field{}
	t = t.cutTo(earlier, part, copies)
	for pair, cut := range copies {
		if len(cut.fields) < len(pair.own.fields) {
			added[cut] = pair.own.fields[len(cut.fields):]
		}
	}
	if len(added) == 0 {
		return
	}

	d := digester{sizes: map[*Type]digestSize{}, byKey: true}
	d.onStruct = func(cut *Type, at unsafe.Pointer) {
		for _, f := range added[cut] {
			r.add(f, at)
		}
	}
	d.value(t, at, budget)
}

// add adds a field of the struct at to its checksum.
func (r *addedReader) add(f field, at unsafe.Pointer) {
	sum := func(at unsafe.Pointer) uint64 { return Mix(0, r.values.value(f.Type, at, digestValues)) }
	if _, isKnown := r.zeros[f.Type]; !isKnown {
		r.zeros[f.Type] = sum(reflect.New(f.goType).UnsafePointer())
	}
	r.sums[f.path] += sum(unsafe.Add(at, f.offset)) - r.zeros[f.Type]
}
