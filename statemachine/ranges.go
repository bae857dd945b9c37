package statemachine

import (
	"cmp"
	"iter"
	"unsafe"
)

// First returns the first row of an iteration over a [Map], a [Table] or an index, and reports
// whether there is one. It reads no other row:
//
//	id, oldest, ok := statemachine.First(s.Jobs.All())
//	id, newest, ok := statemachine.First(s.Jobs.Backward())
func First[K, V any](rows iter.Seq2[K, V]) (key K, row V, ok bool) {
	rows(func(k K, v V) bool {
		key, row, ok = k, v, true
		return false
	})
	return key, row, ok
}

// CountFrom returns the number of keys with first <= key < end. Without end, the range has no
// upper bound. It visits each key in the range, and retains no element.
func (p *pager[K, V]) CountFrom(first K, end ...K) int {
	return eachKeyFrom((*Map[K, V])(unsafe.Pointer(p)), first, end, func(K) {})
}

// DeleteFrom removes the keys that CountFrom counts, and returns their number.
func (m *Map[K, V]) DeleteFrom(first K, end ...K) int {
	return eachKeyFrom(m, first, end, m.Delete)
}

// DeleteFrom is like [Map.DeleteFrom], and also removes the rows from the indexes.
func (t *Table[K, V]) DeleteFrom(first K, end ...K) int {
	return eachKeyFrom(&t.rows, first, end, t.Delete)
}

// eachKeyFrom visits the keys of a range in a read-only scan, and returns their number.
func eachKeyFrom[K cmp.Ordered, V any](m *Map[K, V], first K, end []K, visit func(K)) (count int) {
	r := keyRange[K]{from: first, hasFrom: true, isReadOnly: true}
	if len(end) > 0 {
		r.to, r.hasTo = end[0], true
	}

	walk(m, r, func(key K, _ V) bool {
		visit(key)
		count++
		return true
	})
	return count
}

// CountFrom returns the number of rows with first <= index key < end. Without end, the range has
// no upper bound. It visits each index entry in the range, but reads no row.
func (x *IndexOf[S, K, V]) CountFrom(state S, first Key, end ...Key) (int, error) {
	return x.eachKeyFrom(state, first, end, func(K) {})
}

// DeleteFrom removes the rows that CountFrom counts from the table, and returns their number.
func (x *IndexOf[S, K, V]) DeleteFrom(state S, first Key, end ...Key) (int, error) {
	return x.eachKeyFrom(state, first, end, x.table(state).Delete)
}

// eachKeyFrom visits the table keys of a range of the index, and returns their number.
func (x *IndexOf[S, K, V]) eachKeyFrom(state S, first Key, end []Key, visit func(K)) (int, error) {
	index, err := x.table(state).indexes.complete(x.rule)
	if err != nil {
		return 0, err
	}

	var key K
	count, to := 0, afterKeys
	if len(end) > 0 {
		to = end[0]
	}
	index.scan(indexRange{from: first, to: to}, &key, func(string) bool {
		visit(key)
		count++
		return true
	})
	return count, nil
}
