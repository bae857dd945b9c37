package value

import (
	"reflect"
	"unsafe"
)

// FieldSum is the checksum of one field of a state, which a later binary can compare although its types differ. It is stored in data
// directories. Like [Type.Sample], it is the same in memory and on disk.
type FieldSum struct {
	Name      string    `json:"name"`
	Structure Structure `json:"structure"`
	// ID is a hash of the field's name and type, and of the algorithm's version. It is 0 if the field could not be read.
	ID uint64 `json:"id"`
	// Sum omits the enums, whose checksums are in Enums; see enums.go.
	Sum   uint64 `json:"sum"`
	Enums []byte `json:"enums,omitempty"`
	// Partial is set if some values were skipped.
	Partial bool `json:"partial,omitempty"`
}

// FieldSums returns a checksum of each field of v, which must be addressable. It reads about budget values of each field.
func (t *Type) FieldSums(v reflect.Value, budget int) (sums []FieldSum) {
	for _, f := range t.stateFields() {
		sums = append(sums, f.sum(v, budget, f.Structure()))
	}
	return sums
}

// CompareField compares v with earlier, which is the result of FieldSums at a position. The field may have been moved or renamed since,
// and fields that were appended to its structs are ignored. If it has no equal counterpart, isComparable reports whether it still has
// the same names and types, so that its data must have changed.
func (t *Type) CompareField(v reflect.Value, budget, position int, earlier FieldSum) (isEqual, isComparable bool) {
	for i, f := range t.stateFields() {
		if f.name != earlier.Name && i != position {
			continue
		}

		own := f.sum(v, budget, earlier.Structure)
		if own.Sum == earlier.Sum && !EnumsDiffer(own.Enums, earlier.Enums) {
			return true, true
		}
		isComparable = isComparable || own.ID == earlier.ID
	}
	return false, isComparable
}

// StructureOf returns the structure of the state that had these results of FieldSums.
func StructureOf(sums []FieldSum) Structure {
	if isStruct := len(sums) != 1 || sums[0].Name != ""; !isStruct {
		return sums[0].Structure
	}

	whole := Structure{nil}
	for _, f := range sums {
		start := len(whole)
		whole[0] = append(whole[0], start)
		for _, of := range f.Structure {
			var moved []int
			for _, part := range of {
				moved = append(moved, start+part)
			}
			whole = append(whole, moved)
		}
	}
	return whole
}

// stateFields returns the fields of a state. A type that is not a struct has one field without a name.
func (t *Type) stateFields() []field {
	if t.kind != KindStruct {
		return []field{{Type: t}}
	}
	return t.fields
}

// sum returns the checksum of the parts of a field of the state v that structure has too.
func (f field) sum(v reflect.Value, budget int, structure Structure) (sum FieldSum) {
	sum = FieldSum{Name: f.name, Partial: true}
	defer func() { _ = recover() }() // as in Type.digest

	f.Type = f.cutTo(structure, 0, map[typePair]*Type{})
	d := digester{sizes: map[*Type]digestSize{}, byKey: true, readsEnums: f.HasCustom()}
	result := Digest{Enums: map[int][]byte{}}
	d.addField(&result, f.Type, unsafe.Add(address(v), f.offset), budget)

	id, _ := f.rowID()
	return FieldSum{f.name, structure, Mix(id, digestVersion), result.Sums[0], result.Enums[0], d.partial}
}
