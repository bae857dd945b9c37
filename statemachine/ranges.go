package statemachine

import (
	"iter"
	"reflect"
	"unsafe"

	"github.com/connectraft/connect/internal/state/tree"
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
	return eachKeyFrom((*Map[K, V])(unsafe.Pointer(p)), first, end, nil)
}

// DeleteFrom removes the keys that CountFrom counts, and returns their number.
func (m *Map[K, V]) DeleteFrom(first K, end ...K) int {
	return eachKeyFrom(m, first, end, deleteEntry)
}

// DeleteFrom is like [Map.DeleteFrom], and also removes the rows from the indexes.
func (t *Table[K, V]) DeleteFrom(first K, end ...K) int {
	return eachKeyFrom(&t.rows, first, end, func(_ anyMap, entry any) {
		t.Delete(entry.(*tree.Entry[K, V]).Key)
	})
}

func deleteEntry(m anyMap, entry any) { m.setEntry(entry, false) }

// eachKeyFrom visits the entries of a range in a read-only scan, and returns their number. ends is a
// slice of keys, and visit may be nil. It is not generic, because every Map would compile it again.
func eachKeyFrom(m anyMap, first, ends any, visit func(m anyMap, entry any)) (count int) {
	var end any
	if list := reflect.ValueOf(ends); list.Len() > 0 {
		end = list.Index(0).Interface()
	}

	entry, _, _ := stored{anyMap: m}.newEntry()
	m.scanInto(entry, first, end, scanOptions{isReadOnly: true}, func() bool {
		if visit != nil {
			visit(m, entry)
		}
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
	index, err := indexesOfTable(x.table(state)).complete(x.rule)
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
