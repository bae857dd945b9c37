package value

import (
	"encoding/binary"
	"maps"
	"reflect"
	"slices"
	"unsafe"
)

// An enum, in this package, is any boolean, number or string with marshal methods. A correct release may change how an enum is
// represented in memory, by inserting a constant, or how it is stored, by renaming one. So between binaries, each enum type is
// checksummed in both forms, and counts as different only if both differ.
//
// The enums in the keys that lead to a value may have changed in the other way. An enum checksum therefore has a sum for each
// combination. All numbers are little endian:
//
//	u64 ID │ u16 keys in memory, values in memory │ u16 in memory, stored │ u16 stored, in memory │ u16 stored, stored
//
// The ID identifies the type, and the row if there is one. Increment digestVersion and rowsVersion whenever the result changes.
const (
	enumSumBytes = 16

	// enumKeysMax is the length up to which the keys of a Sorted may be constants. A longer one probably has IDs as keys.
	enumKeysMax = 1024
)

// DigestEnums is like [Type.Digest], for a comparison with another binary. Compare its Digest.Enums, which also covers the values
// that are not enums. It calls the marshal methods of enums, as a snapshot does.
func (t *Type) DigestEnums(v reflect.Value) Digest { return t.digest(v, digester{readsEnums: true}) }

// SampleEnums is to [Type.Sample] what DigestEnums is to Digest.
func (t *Type) SampleEnums(v reflect.Value) Digest {
	return t.digest(v, digester{readsEnums: true, byKey: true})
}

// EnumsDiffer is like [RowsDiffer], for two elements of Digest.Enums.
func EnumsDiffer(a, b []byte) bool { return checksumsDiffer(a, b, enumSumBytes, 2) }

// isScalarEnum reports whether t is a boolean, number or string with marshal methods.
func (t *Type) isScalarEnum() bool {
	return t.underlying != nil && t.underlying.goType == t.goType && t.underlying.kind <= KindString
}

// enumForms holds the sums of a value in memory and as it is stored.
type enumForms [2]uint64

// enumSums accumulates the enum checksums of a field of the state, or of a row. Each value adds a term that depends on its location,
// so the order of the entries of a map does not matter.
type enumSums struct {
	// parts numbers the types by their position in the field's Layout, because a release may rename them.
	parts map[*Type]int
	sums  map[int][4]uint64

	// The location of a value is keys and digester.work - start. keys covers the keys that lead to it, and inKey is set while one is
	// read. start is the work before the field or row, plus the work for all finished entries of maps.
	keys  enumForms
	inKey bool
	start int
}

// startEnums starts the enum checksums of a field or a row.
func (d *digester) startEnums(parts map[*Type]int) {
	d.enums = enumSums{parts: parts, sums: map[int][4]uint64{}, start: d.work}
}

// addToEnums adds the current value to the checksum of the type t, or to the location if it is in a key.
func (d *digester) addToEnums(t *Type, forms enumForms) {
	e := &d.enums
	if e.inKey {
		e.keys = enumForms{Mix(e.keys[0], forms[0]), Mix(e.keys[1], forms[1])}
		return
	}

	sums := e.sums[e.parts[t]]
	for i := range sums {
		sums[i] += Mix(Mix(e.keys[i/2], forms[i%2]), uint64(d.work-e.start))
	}
	e.sums[e.parts[t]] = sums
}

// appendTo appends the checksums. id identifies the row.
func (e *enumSums) appendTo(out []byte, id uint64) []byte {
	for _, part := range slices.Sorted(maps.Keys(e.sums)) {
		out = binary.LittleEndian.AppendUint64(out, Mix(id, uint64(part)))
		for _, sum := range e.sums[part] {
			out = binary.LittleEndian.AppendUint16(out, uint16(Mix(sum, 0)))
		}
	}
	return out
}

// readEnum adds a value with marshal methods to the enum checksums, and returns true, if it is an enum.
func (d *digester) readEnum(t *Type, at unsafe.Pointer, budget int) bool {
	var inMemory digester
	sum := inMemory.custom(t, at, budget)
	switch {
	case !inMemory.hasEnum:
		return false
	case inMemory.work > stringValues: // a long string is no constant, and marshaling it could exceed the budget
		d.addToEnums(t, enumForms{sum, sum})
	default:
		d.addToEnums(t, enumForms{sum, t.storedSum(at)})
	}
	return true
}

// storedSum returns the sum of an enum as a snapshot stores it, or 0 if that fails. If the marshal methods lose information, a
// snapshot stores the value itself; see exact.go.
func (t *Type) storedSum(at unsafe.Pointer) uint64 {
	e := encoder{isState: true}
	if t.encodeCustom(&e, at); e.err != nil {
		return 0
	}
	return BytesSum(e.out)
}

// entryWithEnums implements digester.entry if readsEnums is set.
func (d *digester) entryWithEnums(t *Type, key, elem reflect.Value, budget int) uint64 {
	outerKeys, position := d.enums.keys, d.work-d.enums.start
	defer func() { d.enums.keys, d.enums.start = outerKeys, d.work-position }()

	d.enums.inKey = true
	keySum := d.value(t.key, address(key), budget)
	hasEnumKey := d.enums.keys != outerKeys
	d.addToEnums(t.key, enumForms{keySum, keySum})
	d.enums.inKey = false

	sum := Mix(keySum, d.value(t.elem, address(elem), budget))
	if hasEnumKey { // keySum omits enums, so sum does not show which key has this element
		d.addToEnums(t.key, enumForms{sum, sum})
		if t.kind == KindSorted {
			return 0 // the caller's sum depends on the order of the keys
		}
	}
	return sum
}

// samplesConstants reports whether a Sorted may have constants as keys, and is too large to be read in full. Another binary may order
// the keys differently, and would sample other entries. Rows cover such a map instead.
func (d *digester) samplesConstants(t *Type, count, budget int) bool {
	size := d.entrySize(t)
	if d.byKey {
		size = sampleCost
	}
	return t.key.isScalarEnum() && count <= enumKeysMax && count > budget/size
}
