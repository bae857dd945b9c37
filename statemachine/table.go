package statemachine

import (
	"cmp"
	"iter"
)

// Table is a [Map] with secondary indexes, which [Index] declares. The zero value is empty and ready to use. It has the encoding of a
// Map, so a Map field can become a Table.
//
// A Table with indexes must be a field of the state or of a nested struct, and the state needs one [Indexes] field. Call Put after
// changing a row in place, or its index entries are outdated; package smtest finds that mistake.
type Table[K cmp.Ordered, V any] struct {
	pager[K, V]
	// rows must be the first field with a size; see pager.
	rows Map[K, V]
	// indexes is nil outside a state machine, and if the table has no index.
	indexes *tableIndexes
}

// Put stores a row under a key, and updates the indexes. If a unique index has another row with the same index key, it returns
// [ErrDuplicate] and changes nothing.
//
// When a command or handler ends after a refused Put, each row that it has changed in place and that
// no longer matches its index entries is restored, as of its first access or last successful Put. For
// that, a command copies each row that it obtains. These parts keep their changes:
//
//   - Shared memory, such as a team that the row points to, except the fields that its index keys depend
//     on. Memory is shared if, when the command ends, it is also reachable from another row or element
//     that the command has accessed, or from a field of the state. After a successful Put of the row,
//     all targets of its pointers count as shared.
//   - A field of the row that contains a Map, or was a slice with more than 1,024 elements or a Go map with
//     more than 64. At a deeper level, only such a Go map whose elements have no references.
//   - Rows from Scan, and rows that were obtained over 10,000 accesses before the refusal or the change.
func (t *Table[K, V]) Put(key K, row V) error {
	if indexes := indexesOfTable(t); indexes != nil {
		if err := indexes.put(key, new(row)); err != nil {
			return err
		}
	}
	t.rows.Set(key, row)
	return nil
}

// Delete removes the row with the given key and its index entries, if it is present.
func (t *Table[K, V]) Delete(key K) {
	if indexes := indexesOfTable(t); indexes != nil {
		indexes.delete(key)
	}
	t.rows.Delete(key)
}

// DeleteFunc removes the rows for which del returns true. del must not modify the table or its rows, or keep a row to modify
// it later; see [Map.DeleteFunc].
func (t *Table[K, V]) DeleteFunc(del func(key K, row V) bool) {
	indexes := indexesOfTable(t)
	t.rows.DeleteFunc(func(key K, row V) bool {
		isDeleted := del(key, row)
		if isDeleted && indexes != nil {
			indexes.delete(key)
		}
		return isDeleted
	})
}

// Get returns the row stored under key, and reports whether key is present.
func (t *Table[K, V]) Get(key K) (V, bool) { return indexedRows(t).Get(key) }

// At returns the row stored under key, or the zero value if key is absent.
func (t *Table[K, V]) At(key K) V { return indexedRows(t).At(key) }

// Len returns the number of rows.
func (t *Table[K, V]) Len() int { return t.rows.Len() }

// All is like [Map.All].
func (t *Table[K, V]) All() iter.Seq2[K, V] { return indexedRows(t).All() }

// From is like [Map.From].
func (t *Table[K, V]) From(first K) iter.Seq2[K, V] { return indexedRows(t).From(first) }

// Range is like [Map.Range].
func (t *Table[K, V]) Range(from, to K) iter.Seq2[K, V] { return indexedRows(t).Range(from, to) }

// Backward is like [Map.Backward].
func (t *Table[K, V]) Backward() iter.Seq2[K, V] { return indexedRows(t).Backward() }

// RangeBackward is like [Map.RangeBackward].
func (t *Table[K, V]) RangeBackward(from, to K) iter.Seq2[K, V] {
	return indexedRows(t).RangeBackward(from, to)
}

// Scan is like [Map.Scan].
func (t *Table[K, V]) Scan(bounds ...K) iter.Seq2[K, V] { return t.rows.Scan(bounds...) }

// MarshalJSON is like [Map.MarshalJSON].
func (t Table[K, V]) MarshalJSON() ([]byte, error) { return t.rows.MarshalJSON() }

// UnmarshalJSON is like [Map.UnmarshalJSON]. Like an assignment, it makes the indexes build again.
func (t *Table[K, V]) UnmarshalJSON(src []byte) error {
	if err := t.rows.UnmarshalJSON(src); err != nil {
		return err
	}
	t.indexes = nil
	return nil
}

func indexesOfTable[K cmp.Ordered, V any](t *Table[K, V]) *tableIndexes {
	return indexesOf(&t.indexes, &t.rows.mapState)
}

// indexedRows returns the rows of a table, after indexing them if it was replaced. The caller may then
// change a row in place.
func indexedRows[K cmp.Ordered, V any](t *Table[K, V]) *Map[K, V] {
	indexesOfTable(t)
	return &t.rows
}

// anyTable is a Table with any key and row types.
type anyTable interface {
	parts() (rows anyMap, indexes **tableIndexes)
	has(key any) bool
}

func (t *Table[K, V]) parts() (anyMap, **tableIndexes) { return &t.rows, &t.indexes }

func (t *Table[K, V]) has(key any) bool {
	_, ok := t.rows.Get(key.(K))
	return ok
}
