package backing

import (
	"bytes"
	"fmt"
	"reflect"
	"runtime"

	"github.com/connectraft/connect/internal/state/tree"
	"github.com/connectraft/connect/internal/system/errcode"
)

// Map is the decoded view of a table. Its methods pass a key with its element as a pair, which is a pointer to a tree.Entry.
//
// A command may modify an element in place at any time after it has obtained or set it. Such an element stays live until
// [Scope.Flush]: every access returns the same value, and the table has the right key but a stale encoding.
type Map struct {
	Binding
	// Pair is the type that a pair points to.
	Pair reflect.Type
	// Summary caches a value that the owner derives from the entries. Set and Delete reset it.
	Summary any

	changes   uint64
	live      map[string]element // by sort key
	isPending bool               // the Map is in Scope.pending
	// evicted holds the hashes of the keys that evictions have removed from live, so that a second access still pins them.
	evicted map[uint64]bool
	// released is nil unless Scope.DetectsLostChanges is set. Set and Delete remove their key.
	released map[string][]releasedElement
	// selections holds those whose scans are running.
	selections []*Selection
	// buffer is reused for encoding.
	buffer []byte
}

type element struct {
	// pair is nil if the element was evicted. references then holds the parts that the command can still modify: see evict.go.
	pair       any
	references []reference
	// origins holds the targets of the references in pair as they were decoded. It is nil if the element cannot be evicted.
	origins []*byte
	// evictions counts the evictions since the element became live.
	evictions uint32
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

// Get returns the pair stored under key, or nil.
func (m *Map) Get(key any) (pair any) {
	sortKey := SortKey(key)
	encoded := m.Table.Get(sortKey)
	if encoded == nil {
		return nil
	}
	return m.load(Entry{sortKey, encoded})
}

// Set stores a pair under its key, and retains the pair.
func (m *Map) Set(key, pair any) {
	sortKey := SortKey(key)
	m.beforeChange(sortKey, true)
	m.changes++
	m.Table.Put(sortKey, []byte{})
	m.retain(sortKey, element{pair: pair, isPinned: true})
	delete(m.released, sortKey)
	m.Summary = nil
}

// Delete removes key, if it is present.
func (m *Map) Delete(key any) {
	sortKey := SortKey(key)
	m.beforeChange(sortKey, false)
	m.changes++
	m.Table.Delete(sortKey)
	delete(m.live, sortKey)
	delete(m.released, sortKey)
	m.Summary = nil
}

// Changes counts the calls of Set and Delete. m may be nil.
func (m *Map) Changes() uint64 {
	if m == nil {
		return 0
	}
	return m.changes
}

// Scan visits the entries in the order of [Table.Scan], until visit returns false. visit must return false after a Set or Delete.
func (m *Map) Scan(bound string, isBackward bool, visit func(pair any) bool) {
	for limit := 1; ; limit = min(4*limit, scanEntriesMax) {
		batch := m.Table.Scan(bound, isBackward, limit)
		if len(batch) == 0 {
			return
		}
		for _, entry := range batch {
			pair := m.load(entry)
			if !visit(pair) {
				return
			}
			runtime.KeepAlive(pair) // the element must stay live during visit, so that a second access pins it
		}
		bound = batch[len(batch)-1].Key
		if !isBackward {
			bound = Successor(bound)
		}
	}
}

// IsSorted reports whether the first entries still have the sort keys with which they were stored. One entry reveals a change of the
// key's kind. More are needed for an enum that is stored by name, because a new binary may number some of its values differently.
func (m *Map) IsSorted() bool {
	count, bound := 1, Start
	if m.Field.HasCustomKeys {
		count = customKeysChecked
	}
	for range count {
		batch := m.Table.Scan(bound, false, 1)
		if len(batch) == 0 {
			break
		}
		if key, _ := tree.Fields(m.decode(batch[0].Encoded)); SortKey(key.Interface()) != batch[0].Key {
			return false
		}
		bound = Successor(batch[0].Key)
	}
	return true
}

// load returns the live pair of an entry, or else decodes the entry.
func (m *Map) load(entry Entry) (pair any) {
	m.Scope.mu.Lock()
	defer m.Scope.mu.Unlock()
	mayChange := m.Field.HasReferences && !m.Scope.IsReadOnly
	if mayChange && m.Scope.MayEvict && m.live[entry.Key].pair == nil {
		m.Scope.reserve(len(entry.Encoded) + int(m.Pair.Size()))
	}
	e, isLive := m.live[entry.Key]
	if !isLive {
		e.pair = m.decode(entry.Encoded)
		if mayChange {
			m.retain(entry.Key, m.newElement(entry.Key, e.pair))
		}
	} else if !e.isPinned || e.pair == nil {
		e = m.restored(entry.Key, e)
		e.isPinned, e.evictions = true, 0
		m.live[entry.Key] = e
	}
	return e.pair
}

func (m *Map) decode(encoded []byte) (pair any) {
	pair = reflect.New(m.Pair).Interface()
	key, elem := tree.Fields(pair)
	if err := m.Field.ParseEntry(encoded, key, elem); err != nil {
		if m.Scope.IsSampling {
			panic(err)
		}
		m.Scope.Abort(errcode.IncompatibleBinary.Errorf("statemachine: this program cannot decode an element of %s; "+
			"run the version that wrote it: %w", m.Field.Name, err))
	}
	return pair
}

func (m *Map) retain(sortKey string, e element) {
	if m.live == nil {
		m.live = map[string]element{}
	}
	if !m.isPending {
		m.isPending = true
		m.Scope.pending = append(m.Scope.pending, m)
	}
	m.live[sortKey] = e
}

// Release stores an element that the caller has obtained and will not modify again, so that it need not stay live. It reports whether
// the table has changed, which invalidates running scans.
func (m *Map) Release(key any) (isChanged bool) { return m.release(key, ErrLostChange) }

func (m *Map) release(key any, errIfModified error) (isChanged bool) {
	sortKey := SortKey(key)
	e, isLive := m.live[sortKey]
	if !isLive || e.isPinned {
		return false
	}
	e = m.restored(sortKey, e)
	isChanged, err := m.store(sortKey, e)
	if err == nil { // otherwise flush fails, unless the command deletes or corrects the element
		delete(m.live, sortKey)
		if m.Scope.DetectsLostChanges {
			m.recordRelease(sortKey, e.pair, errIfModified)
		}
	}
	return isChanged
}

// ReleaseScanned is like Release, for a read-only scan, which may run concurrently with others. It still stores a modified element, so
// that this mistake does not make the replica diverge from one in memory.
func (m *Map) ReleaseScanned(key any) (isChanged bool) {
	m.Scope.mu.Lock()
	defer m.Scope.mu.Unlock()
	isChanged = len(m.live) > 0 && m.release(key, ErrModifiedScanned)
	if isChanged && m.Scope.DetectsLostChanges {
		m.Scope.Abort(fmt.Errorf("%s: %w", m.Field.Name, ErrModifiedScanned))
	}
	return isChanged
}

func (m *Map) store(sortKey string, e element) (isChanged bool, err error) {
	key, elem := tree.Fields(e.pair)
	encoded, err := m.Field.AppendEntry(m.buffer[:0], key, elem)
	if cap(encoded) <= bufferBytesReused {
		m.buffer = encoded
	}
	if err != nil || bytes.Equal(encoded, m.Table.Get(sortKey)) {
		return false, err
	}
	m.Table.Put(sortKey, encoded)
	return true, nil
}

func (m *Map) flush() {
	m.isPending, m.evicted = false, nil
	m.checkReleased()
	for sortKey, e := range m.live {
		if _, err := m.store(sortKey, m.restored(sortKey, e)); err != nil {
			m.Scope.Abort(fmt.Errorf("statemachine: cannot encode an element of %s: %w", m.Field.Name, err))
		}
	}
	if len(m.live) > liveReused {
		m.live = nil
	}
	clear(m.live)
}
