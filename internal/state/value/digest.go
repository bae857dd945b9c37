package value

import (
	"math"
	"reflect"
	"time"
	"unsafe"
)

// Replicas compare digests to detect divergence. A digest is computed from memory rather than from the encoding. It ignores
// details that a snapshot need not preserve: nil versus empty, time zones, the sign of zero, NaN payloads, and data accessible
// only through custom marshalers. Increment digestVersion whenever the computed sums change.
//
// One digester computes all checksums of a state. They differ in the values that it reads, and each
// is stored or compared with other members, so none can replace another:
//
//	Digest     one sum per field, sampled by position; cheap, but only for Maps in memory
//	Sample     the same, sampled by key; for Maps on disk, and equal to the sample in memory
//	Rows       one sum per row, sampled by a seed; covers a large state over time, across types
//	FieldSums  a Sample with each field's Structure; stored, for a later binary with other types
//
// AddedFields is the complement of FieldSums: it covers the fields that such a Structure lacks.
// EncodedSum is no checksum of a state, but of an encoded response.

const (
	digestVersion = 1
	digestValues  = 1 << 15 // approximate number of values read per digest
	sampleCost    = 16      // cost of a sampled element relative to a sequential one, due to cache misses
	digestDepth   = 256     // deeper values are skipped
	valueBytes    = 64      // this many bytes of a string count as one value
	stringValues  = 4       // minimum budget for a string
)

// Digest is a checksum of a state. Two digests can be compared if their types have the same [Form].
//
// Equal states have equal sums, whatever their history: the sampled values must not depend on addresses, capacities or the shape
// of a tree. Equal sums do not imply equal states, especially if Partial is set.
type Digest struct {
	Sums    []uint64 // one per struct field, or a single sum for other types
	Fields  []string // field names; structs only
	Rows    [][]byte // the row checksums of each field; set only by Type.Rows
	Work    int      // how many values were read
	Partial bool     // some values were skipped
	// Enums has the enum checksums of each field, by its position; see enums.go.
	Enums map[int][]byte
	// HasEnum is set if the sums cover a boolean, number or string with marshal methods, such as an enum that is stored by name.
	// Another binary may represent the same stored value differently in memory, for example because it has inserted a constant.
	HasEnum bool
}

// DigestFunc computes a checksum of a state, such as [Type.Sample].
type DigestFunc func(t *Type, state reflect.Value) Digest

// Indexed is a [Sorted] that can be sampled.
type Indexed interface {
	// Entries returns the number of entries, and a function that returns one by its position. The results of that function are
	// addressable, and valid until its next call.
	Entries() (count int, at func(i int) (key, elem reflect.Value))
	// Nearest returns an addressable copy of the first entry with a key >= bound, or backward of the last with a key < bound. An invalid
	// bound admits all keys. The results are invalid if there is no such entry.
	Nearest(bound reflect.Value, isBackward bool) (key, elem reflect.Value)
}

// Digest returns the checksum of v, which must be addressable. To bound the work, it reads only the length of a large Go map, the
// length and evenly spaced elements of a large slice or Sorted, and the length and a prefix of a long string.
func (t *Type) Digest(v reflect.Value) Digest { return t.digest(v, digester{}) }

func (t *Type) digest(v reflect.Value, d digester) (result Digest) {
	defer func() {
		if recover() != nil { // a Sorted is unreadable
			result = Digest{}
		}
	}()
	d.sizes, result.Enums = map[*Type]digestSize{}, map[int][]byte{}
	if t.kind != KindStruct {
		d.addField(&result, t, address(v), digestValues)
	}
	share := digestValues / max(1, d.sizeOf(t).dynamic)
	for _, f := range t.fields {
		d.addField(&result, f.Type, unsafe.Add(address(v), f.offset), share)
		result.Fields = append(result.Fields, f.name)
	}
	result.Work, result.Partial, result.HasEnum = d.work, d.partial, d.hasEnum
	return result
}

// addField adds the checksums of the next field of the state to result.
func (d *digester) addField(result *Digest, t *Type, at unsafe.Pointer, budget int) {
	if d.readsEnums {
		_, parts := t.layoutWithParts()
		d.startEnums(parts)
	}

	sum := d.value(t, at, budget)
	if d.readsEnums {
		d.addToEnums(t, enumForms{sum, sum})
		result.Enums[len(result.Sums)] = d.enums.appendTo(nil, 0)
	}
	result.Sums = append(result.Sums, sum)
}

// digester computes one digest. Each value divides its budget evenly among its children, so a child's coverage depends neither on
// its siblings' contents nor on map iteration order.
type digester struct {
	sizes   map[*Type]digestSize
	work    int
	depth   int
	partial bool
	hasEnum bool
	byKey   bool // see Type.Sample
	// isRow is set by Type.Rows. The digester then reads only the length of a Sorted. It skips all types with marshal methods except
	// byte arrays, without setting partial.
	isRow bool
	// readsEnums is set for a comparison with another binary. Enums are then added to enums, and omitted from the other sums.
	readsEnums bool
	enums      enumSums
	// onStruct, if set, is called for each struct that is read.
	onStruct func(t *Type, at unsafe.Pointer)
}

// digestSize is a type's budget requirement.
type digestSize struct {
	fixed   int // number of values read regardless of the budget
	dynamic int // fields that hold collections or pointers; 1 if the type is one itself
}

func (d *digester) sizeOf(t *Type) digestSize {
	switch t.kind {
	case KindSlice, KindArray, KindMap, KindSorted, KindPointer:
		return digestSize{1, 1}
	case KindStruct:
	default:
		return digestSize{fixed: 1}
	}
	size, isKnown := d.sizes[t]
	if !isKnown {
		size.fixed = 1
		for _, f := range t.fields {
			of := d.sizeOf(f.Type)
			size.fixed, size.dynamic = size.fixed+of.fixed, size.dynamic+min(of.dynamic, 1)
		}
		d.sizes[t] = size
	}
	return size
}

func (d *digester) value(t *Type, at unsafe.Pointer, budget int) uint64 {
	d.work++
	switch t.kind {
	case KindBool:
		return uint64(*(*uint8)(at))
	case KindInt, KindDuration:
		return uint64(t.Int(at))
	case KindUint:
		return t.Uint(at)
	case KindFloat32:
		return floatSum(float64(*(*float32)(at)))
	case KindFloat64:
		return floatSum(*(*float64)(at))
	case KindString:
		s := *(*string)(at)
		return d.bytes(unsafe.Slice(unsafe.StringData(s), len(s)), budget)
	case KindBytes:
		return d.bytes(*(*[]byte)(at), budget)
	case KindTime:
		return Mix(uint64((*time.Time)(at).Unix()), uint64((*time.Time)(at).Nanosecond()))
	case KindBinary, KindText:
		return d.custom(t, at, budget)
	}
	if d.depth == digestDepth {
		return d.omit()
	}
	d.depth++
	sum := d.composite(t, at, budget)
	d.depth--
	return sum
}

// omit marks the digest as partial and returns a placeholder sum.
func (d *digester) omit() uint64 {
	d.partial = true
	return 0
}

// custom hashes a type with a custom marshaler if it is a boolean, number, string or byte array, such as a UUID. It skips other
// types, whose marshalers may have different output for equal values.
func (d *digester) custom(t *Type, at unsafe.Pointer, budget int) uint64 {
	if d.readsEnums && d.readEnum(t, at, budget) {
		return 0
	}
	if d.isRow && !t.isByteArray() {
		return 0
	}
	if of := t.goType; of.Kind() == reflect.Array && of.Elem().Kind() == reflect.Uint8 {
		d.hasEnum = d.hasEnum || !t.isByteArray()
		return d.bytes(unsafe.Slice((*byte)(at), of.Len()), budget)
	}
	if !t.isScalarEnum() {
		return d.omit()
	}
	d.hasEnum = true
	return d.value(t.underlying, at, budget)
}

// isByteArray reports whether t is an array of plain bytes. Elements of a named type may be enums.
func (t *Type) isByteArray() bool {
	return t.goType.Kind() == reflect.Array && t.goType.Elem() == reflect.TypeFor[byte]()
}

func (d *digester) composite(t *Type, at unsafe.Pointer, budget int) (sum uint64) {
	switch t.kind {
	case KindStruct:
		if d.onStruct != nil {
			d.onStruct(t, at)
		}
		size := d.sizeOf(t)
		share := max(0, budget-size.fixed) / max(1, size.dynamic)
		for i := range t.fields {
			sum = Mix(sum, d.value(t.fields[i].Type, unsafe.Add(at, t.fields[i].offset), share))
		}
		return sum
	case KindPointer:
		to := *(*unsafe.Pointer)(at)
		if to == nil {
			return 0
		}
		if budget <= 0 {
			return Mix(1, d.omit())
		}
		return Mix(1, d.value(t.elem, to, budget-1))
	case KindMap:
		return d.goMap(t, t.variable(at), budget)
	case KindSorted:
		if count := t.sorted(at).Len(); d.isRow || d.readsEnums && d.samplesConstants(t, count, budget) {
			return d.sampled(count, 1, 0, nil)
		}
		if d.byKey {
			return d.sampleByKey(t, t.sorted(at), budget)
		}
		count, entry := t.sorted(at).(Indexed).Entries()
		return d.sampled(count, d.entrySize(t), budget, func(i, share int) uint64 {
			key, elem := entry(i)
			return d.entry(t, key, elem, share)
		})
	}
	v := t.variable(at)
	return d.sampled(v.Len(), d.entrySize(t), budget, func(i, share int) uint64 { return d.value(t.elem, address(v.Index(i)), share) })
}

// entrySize returns the minimum budget for one collection entry. Entries that contain collections or pointers get extra budget;
// otherwise, sampling a map of pointers would read only keys.
func (d *digester) entrySize(t *Type) int {
	size := d.sizeOf(t.elem)
	if t.key != nil {
		size.fixed += d.sizeOf(t.key).fixed
	}
	return size.fixed + 8*size.dynamic
}

// sampled combines the number of elements with the sums of as many as the budget allows, evenly spaced and including the last.
func (d *digester) sampled(count, size, budget int, element func(i, share int) uint64) uint64 {
	sum, picks := uint64(count), count
	if count > budget/size {
		picks, d.partial = (budget/size+sampleCost-1)/sampleCost, true
	}
	for i := range picks {
		sum = Mix(sum, element(int(int64(i+1)*int64(count)/int64(picks))-1, budget/min(count, budget/size)))
	}
	return sum
}

// goMap reads all entries or none, because replicas could not agree on a sample without reading all keys.
func (d *digester) goMap(t *Type, v reflect.Value, budget int) uint64 {
	count := v.Len()
	if count == 0 || count > budget/d.entrySize(t) {
		d.partial = d.partial || count > 0
		return uint64(count)
	}
	sum, key, elem := uint64(count), reflect.New(t.key.goType).Elem(), reflect.New(t.elem.goType).Elem()
	for iter := v.MapRange(); iter.Next(); {
		key.SetIterKey(iter)
		elem.SetIterValue(iter)
		sum += d.entry(t, key, elem, budget/count)
	}
	return sum
}

func (d *digester) entry(t *Type, key, elem reflect.Value, budget int) uint64 {
	if d.readsEnums {
		return d.entryWithEnums(t, key, elem, budget)
	}
	return Mix(d.value(t.key, address(key), budget), d.value(t.elem, address(elem), budget))
}

func (d *digester) bytes(b []byte, budget int) uint64 {
	read := b[:min(len(b), max(budget, stringValues)*valueBytes)]
	d.work += len(read) / valueBytes
	d.partial = d.partial || len(read) < len(b)
	return Mix(uint64(len(b)), BytesSum(read))
}

func floatSum(f float64) uint64 {
	switch {
	case f == 0:
		return 0
	case math.IsNaN(f): // processors produce different bits
		return 1
	}
	return math.Float64bits(f)
}

// Mix folds n into a checksum. It is order-dependent, and deterministic across processes.
func Mix(sum, n uint64) uint64 {
	sum = (sum ^ sum>>31 + 1) * 0x9e3779b97f4a7c15
	sum = (sum ^ sum>>29 ^ n) * 0xbf58476d1ce4e5b9
	return sum ^ sum>>32
}

// Form returns a checksum of a Go type's structure, ignoring names. Digests are comparable only between types of the same form.
func Form(t reflect.Type) uint64 { return Mix(digestVersion, formOf(t, map[reflect.Type]uint64{})) }

func formOf(t reflect.Type, seen map[reflect.Type]uint64) uint64 {
	if n, ok := seen[t]; ok {
		return n
	}
	seen[t] = uint64(len(seen))
	sum := Mix(0, uint64(t.Kind()))
	if hasBinary(t) || HasText(t) {
		sum = Mix(sum, 1)
	}
	if t == reflect.TypeFor[time.Time]() { // its fields may change with the version of Go
		return sum
	}
	switch t.Kind() {
	case reflect.Struct:
		if key, elem := sortedTypes(t); key != nil { // its own fields are not part of a digest
			return Mix(Mix(Mix(sum, uint64(reflect.Map)), formOf(key, seen)), formOf(elem, seen))
		}
		for f := range t.Fields() {
			sum = Mix(sum, formOf(f.Type, seen))
		}
	case reflect.Map:
		sum = Mix(Mix(sum, formOf(t.Key(), seen)), formOf(t.Elem(), seen))
	case reflect.Array:
		sum = Mix(Mix(sum, uint64(t.Len())), formOf(t.Elem(), seen))
	case reflect.Slice, reflect.Pointer:
		sum = Mix(sum, formOf(t.Elem(), seen))
	}
	return sum
}
