package value

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"unsafe"
)

// A digest always reads the same part of a large state, and no entries of a large Go map. Row checksums cover the rest over time.
// Unlike a digest, they can also be compared between different types of states.
//
// A row is a field of the state, or an element of a collection at any depth. Its checksum is a u64 ID and a u32 sum, both little endian.
// The ID is a hash of the field's name and type, and of the keys and positions that lead to the row. Replicas compare only the IDs that
// both have, so they need not agree on a sample. They select rows by the same seed only to have more in common.
//
// Invariant: the ID and the sum of a row depend only on the state and its type after Type.cutTo, and not on the seed, the remaining
// work, the storage or the binary. Increment rowsVersion whenever they change.
const (
	rowsVersion = 1
	rowSumBytes = 12

	RowsWorkMax = 1 << 16 // upper limit of the work that Type.Rows accepts; enough for about 1,300 rows
	rowWork     = 48      // work per row, in addition to the values that it reads
	rowValues   = 64      // budget for the sum of a row; the collections in a larger row get rows of their own
	nestedWork  = 512     // minimum work for the collections in a large row

	// positionStride is a prime above the length of any collection, so that its multiples reach every position once.
	positionStride = 2654435761
)

// WorkPerRowByte is the minimum Digest.Work for one byte of Digest.Rows or Digest.Enums.
const WorkPerRowByte = rowWork / rowSumBytes

// Rows returns the checksums of the fields of v, which must be addressable, and of further rows until Digest.Work reaches about work.
// It sets only Rows, Enums, Fields and Work. A type that is not a struct has one field without a name.
//
// peers are the types of the state in other binaries. If there are any, the rows omit the fields that one of them lacks, and their
// enums get checksums too.
//
// Compare only fields at the same position, because a new field may reuse the name of a renamed one.
func (t *Type) Rows(v reflect.Value, seed uint64, work int, isOnDisk bool, peers ...Structure) Digest {
	defer func() { _ = recover() }() // as in Type.digest

	for _, peer := range peers {
		t = t.cutTo(peer, 0, map[typePair]*Type{})
	}
	fields := t.stateFields()
	rows, names := make([]row, len(fields)), make([]string, len(fields))
	for i, f := range fields {
		id, parts := f.rowID()
		rows[i], names[i] = row{f.Type, unsafe.Add(address(v), f.offset), i, parts, id}, f.name
	}

	d := digester{sizes: map[*Type]digestSize{}, isRow: true, readsEnums: len(peers) > 0 && t.HasCustom()}
	s := rowSampler{d, seed, isOnDisk, make([][]byte, len(fields)), map[int][]byte{}}
	s.add(min(work, RowsWorkMax), rows...)
	return Digest{Rows: s.out, Enums: s.enumsOut, Fields: names, Work: s.work}
}

// rowID returns a hash of the field's name and type. It covers the names of nested fields too, because fields may move until the
// first snapshot. parts is as in enumSums.
func (f *field) rowID() (id uint64, parts map[*Type]int) {
	layout, parts := f.layoutWithParts()

	// Most type names do not affect a sum. The kind does: a Go map and a Sorted have the same layout, but different sums.
	for part, i := range parts {
		layout[i].Name = part.goType.Kind().String()
		if part.isByteArray() && part.kind != KindArray { // its marshal methods define what its memory means
			layout[i].Name += fmt.Sprint(part.goType, part.size)
		}
	}
	return BytesSum(fmt.Append(nil, rowsVersion, f.name, []Part(layout))), parts
}

// RowsDiffer reports whether two elements of Digest.Rows have different sums for the same row. They may come from the network.
func RowsDiffer(a, b []byte) bool { return checksumsDiffer(a, b, rowSumBytes, 4) }

// checksumsDiffer reports whether two lists have checksums with the same ID, of which all sums differ. A checksum has size bytes:
// a u64 ID, and sums of sumBytes each.
func checksumsDiffer(a, b []byte, size, sumBytes int) bool {
	byID := make(map[[8]byte][]byte, len(a)/size)
	for ; len(a) >= size; a = a[size:] {
		byID[[8]byte(a)] = a
	}

	for ; len(b) >= size; b = b[size:] {
		own, differs := byID[[8]byte(b)]
		for i := 8; differs && i < size; i += sumBytes {
			differs = !bytes.Equal(own[i:i+sumBytes], b[i:i+sumBytes])
		}
		if differs {
			return true
		}
	}
	return false
}

// row is a variable in the field of the state with the position field.
type row struct {
	*Type
	at    unsafe.Pointer
	field int
	parts map[*Type]int // see enumSums
	id    uint64
}

// part returns the row of a variable that n identifies within r.
func (r row) part(t *Type, at unsafe.Pointer, n uint64) row {
	return row{t, at, r.field, r.parts, Mix(r.id, n)}
}

// rowSampler computes one result of Type.Rows. The argument limit of its methods is the value of work at which they stop.
type rowSampler struct {
	digester
	seed     uint64
	isOnDisk bool
	out      [][]byte
	enumsOut map[int][]byte
}

// add appends the checksums of rows. It then divides the remaining work among those that were too large to be read in full.
func (s *rowSampler) add(limit int, rows ...row) {
	var large []row
	for _, r := range rows {
		s.partial = false
		s.startEnums(r.parts)
		sum := Mix(0, s.value(r.Type, r.at, rowValues))
		s.out[r.field] = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(s.out[r.field], r.id), uint32(sum))
		if len(s.enums.sums) > 0 {
			s.enumsOut[r.field] = s.enums.appendTo(s.enumsOut[r.field], r.id)
		}

		s.work += rowWork + len(s.enums.sums)*enumSumBytes*WorkPerRowByte
		if s.partial && s.sizeOf(r.Type).dynamic > 0 {
			large = append(large, r)
		}
	}
	for i, r := range large {
		s.addParts(s.share(limit, len(large)-i), r)
	}
}

// share returns the limit for the first of count remaining rows.
func (s *rowSampler) share(limit, count int) int {
	return min(limit, s.work+max(nestedWork, (limit-s.work)/count))
}

// addParts adds rows from inside a large row, which is therefore neither nil nor empty.
func (s *rowSampler) addParts(limit int, r row) {
	// An ID covers an enum key in both forms, so a row is not compared if a release changes either.
	hasEnumKey := s.readsEnums && r.key != nil && r.key.isScalarEnum()
	switch {
	case s.work >= limit:
	case r.key != nil && r.key.hasInlineCustom && !r.key.isByteArray() && !hasEnumKey: // an ID would omit a part of the key
	case r.kind == KindPointer:
		s.add(limit, r.part(r.elem, *(*unsafe.Pointer)(r.at), 0))
	case r.kind == KindStruct:
		var fields []row
		for i, f := range r.fields {
			if s.sizeOf(f.Type).dynamic > 0 { // the sum of r covers the others
				fields = append(fields, r.part(f.Type, unsafe.Add(r.at, f.offset), uint64(i)))
			}
		}
		s.add(limit, fields...)
	case r.kind == KindMap:
		s.addFromGoMap(limit, r)
	case r.kind == KindSorted && s.isOnDisk:
		s.addFromDisk(limit, r)
	case r.kind == KindSorted:
		count, entry := r.sorted(r.at).(Indexed).Entries()
		s.eachPosition(limit, r, count, func(limit, i int) {
			key, elem := entry(i)
			s.addEntry(limit, r, key, elem)
		})
	default:
		v := r.variable(r.at)
		s.eachPosition(limit, r, v.Len(), func(limit, i int) { s.add(limit, r.part(r.elem, address(v.Index(i)), uint64(i))) })
	}
}

// keySum returns the sum of a key of the map r, as it is in memory.
func (s *rowSampler) keySum(r row, key reflect.Value) uint64 {
	return s.value(cmp.Or(r.key.underlying, r.key), address(key), rowValues)
}

// addEntry adds an entry of the map r. Two keys with the same ID would cause a false report, so the ID needs a strong hash.
func (s *rowSampler) addEntry(limit int, r row, key, elem reflect.Value) {
	encoded, _ := r.key.Append(nil, key) // only a marshaler can fail, and keySum reads its value too
	hash := sha256.Sum256(encoded)
	s.work += len(encoded) / valueBytes
	s.add(limit, r.part(r.elem, address(elem), Mix(s.keySum(r, key), binary.LittleEndian.Uint64(hash[:]))))
}

// eachPosition visits the last position, which often has the newest row, and then scattered ones.
func (s *rowSampler) eachPosition(limit int, r row, count int, visit func(limit, position int)) {
	visit(s.work, count-1)
	first := Mix(s.seed, r.id) % uint64(count)
	for i := 0; i < count && s.work < limit; i++ {
		visit(s.share(limit, count-i), int((first+uint64(i)*positionStride)%uint64(count)))
	}
}

// addFromGoMap spends up to half of the work on reading keys, which each replica gets in another order. It then adds the entries whose
// keys have the lowest hashes. So if the replicas read a third of the keys, they also have a third of their rows in common.
func (s *rowSampler) addFromGoMap(limit int, r row) {
	v, key, seed := r.variable(r.at), reflect.New(r.key.goType).Elem(), Mix(s.seed, r.id)
	keysMax := (limit - s.work) / 2
	wanted, read := uint64(2*keysMax/rowWork), uint64(min(v.Len(), keysMax))

	keys := map[uint64]reflect.Value{}
	for iter := v.MapRange(); s.work < limit-keysMax && iter.Next(); {
		key.SetIterKey(iter)
		hash := Mix(seed, s.keySum(r, key)) >> 32
		if hash*read>>32 <= wanted {
			keys[hash] = Addressable(key)
		}
	}

	for i, hash := range slices.Sorted(maps.Keys(keys)) {
		if s.work < limit {
			s.addEntry(s.share(limit, len(keys)-i), r, keys[hash], Addressable(v.MapIndex(keys[hash])))
		}
	}
}

// addFromDisk adds entries of a map that has no positions. It selects a key by halving the range of keys repeatedly, and then adds
// consecutive entries from there, which needs few reads.
func (s *rowSampler) addFromDisk(limit int, r row) {
	const bytesMax = RowsWorkMax * valueBytes
	m := r.sorted(r.at)
	add := func(key, elem reflect.Value) bool {
		s.work += (bytesMax - r.subtractEntry(key, elem, bytesMax, true)) / valueBytes // the whole entry was decoded
		s.addEntry(s.share(limit, m.Len()), r, key, elem)
		return s.work < limit
	}

	low, _ := m.(Indexed).Nearest(reflect.Value{}, false)
	key, elem := m.(Indexed).Nearest(reflect.Value{}, true)
	for high, random := key, Mix(s.seed, r.id); add(key, elem) && !low.Equal(high); random = Mix(random, 0) {
		isLowerHalf := random%2 == 0
		key, elem = m.(Indexed).Nearest(middleKey(low, high), isLowerHalf)
		if isLowerHalf {
			high = key
		} else {
			low = key
		}
	}

	remaining := m.Len()
	for _, first := range []reflect.Value{low, {}} { // continues at the start of the map
		m.EachFrom(first, func(key, elem reflect.Value) bool {
			remaining--
			return remaining >= 0 && s.work < limit && add(key, elem)
		})
	}
}
