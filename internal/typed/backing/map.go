package backing

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"

	"github.com/connectraft/connect/internal/system/errcode"
)

// Map is the typed view of a table.
//
// A command may modify an element in place at any time after it has obtained or set it. Such an element stays live until
// [Scope.Flush]: every access returns the same value, and the table has the right key but a stale encoding.
type Map[K cmp.Ordered, V any] struct {
	Binding
	// Summary caches a value that the owner derives from the entries. Set and Delete reset it.
	Summary any

	live      map[string]*element[K, V] // by sort key
	isPending bool                      // the Map is in Scope.pending
	// buffer is reused for encoding.
	buffer []byte
}

type element[K cmp.Ordered, V any] struct {
	key   K
	value V
	// isPinned is set if the element was set, or obtained more than once. Release then keeps it live.
	isPinned bool
}

const (
	// scanEntriesMax limits the batches of a scan. They start at one entry, because many loops end early.
	scanEntriesMax = 256
	// customKeysChecked is the number of keys that IsSorted checks if they have marshal methods.
	customKeysChecked = 1024
	// liveReused and bufferBytesReused limit the capacity that is retained between commands.
	liveReused        = 8
	bufferBytesReused = 16 << 10
)

// Get returns the element stored under key, and reports whether key is present.
func (m *Map[K, V]) Get(key K) (elem V, ok bool) {
	sortKey := SortKey(key)
	encoded := m.Table.Get(sortKey)
	if encoded == nil {
		return elem, false
	}
	return m.load(Entry{sortKey, encoded}).value, true
}

// Set stores an element under a key.
func (m *Map[K, V]) Set(key K, elem V) {
	sortKey := SortKey(key)
	m.Table.Put(sortKey, []byte{})
	m.retain(sortKey, &element[K, V]{key: key, value: elem, isPinned: true})
	m.Summary = nil
}

// Delete removes key, if it is present.
func (m *Map[K, V]) Delete(key K) {
	sortKey := SortKey(key)
	m.Table.Delete(sortKey)
	delete(m.live, sortKey)
	m.Summary = nil
}

// Scan visits the entries in the order of [Table.Scan], until visit returns false. visit must return false after a Set or Delete.
func (m *Map[K, V]) Scan(bound string, isBackward bool, visit func(K, V) bool) {
	for limit := 1; ; limit = min(4*limit, scanEntriesMax) {
		batch := m.Table.Scan(bound, isBackward, limit)
		if len(batch) == 0 {
			return
		}
		for _, entry := range batch {
			if e := m.load(entry); !visit(e.key, e.value) {
				return
			}
		}
		bound = batch[len(batch)-1].Key
		if !isBackward {
			bound = Successor(bound)
		}
	}
}

// IsSorted reports whether the first entries still have the sort keys with which they were stored. One entry reveals a change of the
// key's kind. More are needed for an enum that is stored by name, because a new binary may number some of its values differently.
func (m *Map[K, V]) IsSorted() bool {
	count, bound := 1, Start
	if m.Field.HasCustomKeys {
		count = customKeysChecked
	}
	for range count {
		batch := m.Table.Scan(bound, false, 1)
		if len(batch) == 0 {
			break
		}
		if SortKey(m.decode(batch[0].Encoded).key) != batch[0].Key {
			return false
		}
		bound = Successor(batch[0].Key)
	}
	return true
}

// load returns the live element of an entry, or else decodes the entry.
func (m *Map[K, V]) load(entry Entry) *element[K, V] {
	m.Scope.mu.Lock()
	defer m.Scope.mu.Unlock()
	e := m.live[entry.Key]
	if e == nil {
		e = m.decode(entry.Encoded)
		if m.Field.HasReferences && !m.Scope.IsReadOnly {
			m.retain(entry.Key, e)
		}
	} else {
		e.isPinned = true
	}
	return e
}

func (m *Map[K, V]) decode(encoded []byte) *element[K, V] {
	e := new(element[K, V])
	if err := m.Field.ParseEntry(encoded, reflect.ValueOf(&e.key).Elem(), reflect.ValueOf(&e.value).Elem()); err != nil {
		m.Scope.Abort(errcode.IncompatibleBinary.Errorf("statemachine: this program cannot decode an element of %s; "+
			"run the version that wrote it: %w", m.Field.Name, err))
	}
	return e
}

func (m *Map[K, V]) retain(sortKey string, e *element[K, V]) {
	if m.live == nil {
		m.live = map[string]*element[K, V]{}
	}
	if !m.isPending {
		m.isPending = true
		m.Scope.pending = append(m.Scope.pending, m)
	}
	m.live[sortKey] = e
}

// Release stores an element that the caller has obtained and will not modify again, so that it need not stay live. It reports whether
// the table has changed, which invalidates running scans.
func (m *Map[K, V]) Release(key K) (isChanged bool) {
	sortKey := SortKey(key)
	e := m.live[sortKey]
	if e == nil || e.isPinned {
		return false
	}
	isChanged, err := m.store(sortKey, e)
	if err == nil { // otherwise flush fails, unless the command deletes or corrects the element
		delete(m.live, sortKey)
	}
	return isChanged
}

func (m *Map[K, V]) store(sortKey string, e *element[K, V]) (isChanged bool, err error) {
	encoded, err := m.Field.AppendEntry(m.buffer[:0], reflect.ValueOf(&e.key).Elem(), reflect.ValueOf(&e.value).Elem())
	if cap(encoded) <= bufferBytesReused {
		m.buffer = encoded
	}
	if err != nil || bytes.Equal(encoded, m.Table.Get(sortKey)) {
		return false, err
	}
	m.Table.Put(sortKey, bytes.Clone(encoded))
	return true, nil
}

func (m *Map[K, V]) flush() {
	m.isPending = false
	for sortKey, e := range m.live {
		if _, err := m.store(sortKey, e); err != nil {
			m.Scope.Abort(fmt.Errorf("statemachine: cannot encode an element of %s: %w", m.Field.Name, err))
		}
	}
	if len(m.live) > liveReused {
		m.live = nil
	}
	clear(m.live)
}
