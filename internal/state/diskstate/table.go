package diskstate

import (
	"bytes"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/tree"
)

const (
	// changeOverhead is added to the size of each changed entry. It accounts for the pages that bbolt holds in memory during a commit.
	changeOverhead = 1 << 10
	// scanBytes ends a batch of large entries early.
	scanBytes = 64 << 10
	// appendFill is the fill factor for entries that are added after the last key. With bbolt's default their pages would stay half empty.
	appendFill = 0.9
)

// table implements backing.Table with a bucket and the changes since the last commit.
//
// Invariants:
//
//   - The table's contents are the bucket's entries, without those whose mark is in deleted, overlaid with the changes.
//   - Get and Scan never return bytes of the mapped file, so their results remain valid after a commit.
//   - Len, Get and Scan may run concurrently. Even reads modify raw and gaps, which they do under store.mu. Put and Delete need
//     exclusive access.
//   - gaps is only a cache, and may be cleared at any time. Code that makes a key visible must split its gap or clear them all.
//   - Maps hold pointers to their tables, so a commit resets a table in place.
type table struct {
	store *store
	id    uint64
	// length includes the changes.
	length int
	// changes and byKey hold the same elements. A write looks its key up several times, which is faster in a hash map.
	changes tree.Tree[string, *change]
	byKey   map[string]*change
	// raw is a cursor in rawView, or nil. It is reused to save allocations.
	raw     *boltfile.Cursor
	rawView *view
	// gaps maps the start to the end of disjoint ranges [start, end) that contain only tombstones. Without them, each scan for the
	// head of a queue would cross all its tombstones again.
	gaps btree.Map[string, string]
	// tombstoneBytes estimates the memory of the deletes since the last commit; see tombstones.go.
	tombstoneBytes int64
	// deleted holds the marks of the deleted entries in the bucket. needsPurge is set once they are committed; see marks.go.
	deleted    marks
	needsPurge bool
	// markedAt is the savepoint.id for which the marks were prepared.
	markedAt uint64
}

// change is a write to one key that the bucket may not contain yet.
//
// Invariants:
//
//   - The bytes of encoded are never modified, because Get, the savepoint and the background commit share them. A commit writes
//     only the header in buffer.
//   - An empty, non-nil encoded is the placeholder that backing.Map.Set stores. Scope.Flush replaces it before any commit, which
//     matters because the journal and the undo file use an empty encoding for an absent key.
//   - While inBackground points to the change itself, another goroutine may be reading it. table.replace then modifies a copy.
type change struct {
	// encoded is nil for a tombstone.
	encoded []byte
	// buffer is nil, or holds entryHeaderBytes of space followed by encoded, so that a commit need not copy it.
	buffer []byte
	// committedBytes is the size of the encoding in the bucket, or 0 if the bucket does not contain the key.
	committedBytes int
	// isJournaled is set if the stored journal contains this change.
	isJournaled bool
	// savepointID is the savepoint.id at the last modification.
	savepointID uint64
	// changesMark is set in an edit that only gives an entry the mark, which may be none.
	changesMark bool
	mark        marks
	// inBackground is the change that a background commit writes for this key: this one, an earlier one, or nil.
	inBackground *change
}

func (t *table) Len() int { return t.length }

func (t *table) Get(key string) (encoded []byte) {
	t.store.mu.Lock()
	c, isChanged := t.byKey[key]
	t.store.mu.Unlock()
	if isChanged {
		return c.encoded
	}
	t.store.read(func() { encoded = bytes.Clone(t.committed(key)) })
	return encoded
}

func (t *table) Put(key string, encoded []byte) {
	if start, end, ok := t.gapAt(key); ok {
		t.gaps.Set(start, key)
		if next := backing.Successor(key); next < end {
			t.gaps.Set(next, end)
		}
	}
	var header [entryHeaderBytes]byte
	buffer := append(header[:], encoded...)
	t.replace(key, buffer[entryHeaderBytes:], buffer)
}

func (t *table) Delete(key string) {
	before := len(t.byKey)
	t.replace(key, nil, nil)
	if len(t.byKey) > before {
		t.limitTombstones(key)
	}
}

func (t *table) replace(key string, encoded, buffer []byte) {
	c, isChanged := t.byKey[key]
	t.store.savepoint.beforeChange(t, key, c)
	var previousBytes int
	if isChanged {
		previousBytes = len(c.encoded)
	}
	wasPresent := isChanged && c.encoded != nil
	if !isChanged {
		c = &change{}
		if !t.extendsRestore(key) {
			t.store.read(func() { c.committedBytes = len(t.committed(key)) })
		}
		wasPresent, previousBytes = c.committedBytes > 0, c.committedBytes
		t.remember(key, c)
	} else if c.inBackground == c {
		c = new(*c)
		t.remember(key, c)
	}
	t.store.recordGrowth(entryBytes(key, len(encoded)) - entryBytes(key, previousBytes))
	t.store.changedBytes += len(encoded) - len(c.encoded)
	c.encoded, c.buffer, c.isJournaled, c.savepointID = encoded, buffer, false, t.store.savepoint.id
	if wasPresent {
		t.length--
	}
	if encoded != nil {
		t.length++
	} else if c.committedBytes == 0 && c.inBackground == nil {
		t.forget(key, c)
	}
}

func (t *table) remember(key string, c *change) {
	if t.byKey == nil {
		t.byKey = map[string]*change{}
	}
	t.byKey[key] = c
	tree.Update(&t.changes, key, &c)
	t.store.changedBytes += len(key) + len(c.encoded) + changeOverhead
}

func (t *table) forget(key string, c *change) {
	delete(t.byKey, key)
	tree.Update(&t.changes, key, nil)
	t.store.changedBytes -= len(key) + len(c.encoded) + changeOverhead
}

// committed returns the encoding in the bucket, or nil. The result aliases the mapped file.
func (t *table) committed(sortKey string) []byte {
	key, _ := splitKey(sortKey)
	stored := lookup(t.cursor(), key)
	if stored == nil || t.deleted != 0 && verifyEntry(t.raw, key, stored)&t.deleted != 0 {
		return nil
	}
	_, encoded := parseEntry(stored)
	return encoded
}

// cursor returns nil if the table has no bucket yet.
func (t *table) cursor() *boltfile.Cursor {
	if t.raw == nil || t.rawView != t.store.view {
		t.raw = t.store.bucketCursor(t.id)
		t.rawView = t.store.view
	}
	if t.raw == nil && t.length > len(t.byKey) { // some entries are not among the changes
		panic("missing bucket")
	}
	return t.raw
}

func (t *table) Scan(bound string, isBackward bool, limit int) (batch []backing.Entry) {
	low, high := backing.End, backing.Start // the range of the tombstones that precede the batch
	size, mustSeek := 0, true
	visit := func(e backing.Entry) bool {
		if e.Encoded != nil {
			batch = append(batch, backing.Entry{Key: e.Key, Encoded: bytes.Clone(e.Encoded)})
			size += len(e.Encoded)
			return len(batch) < limit && size < scanBytes
		}
		if len(batch) > 0 {
			return false // cross these tombstones only if the caller needs another batch
		}
		start, end, isInGap := t.gapAt(e.Key)
		if !isInGap {
			start, end = e.Key, backing.Successor(e.Key)
		}
		low, high, mustSeek = min(low, start), max(high, end), isInGap
		return !mustSeek
	}
	t.store.read(func() {
		for mustSeek {
			mustSeek = false
			t.merge(bound, isBackward, visit)
			if bound = high; isBackward {
				bound = low
			}
		}
		if low < high {
			t.addGap(low, high)
		}
	})
	return batch
}

// gapAt returns the gap that contains key.
func (t *table) gapAt(key string) (start, end string, ok bool) {
	t.gaps.Descend(key, func(s, e string) bool {
		start, end = s, e
		return false
	})
	return start, end, key < end
}

// addGap adds a gap, and removes the gaps that it covers.
func (t *table) addGap(start, end string) {
	for it := t.gaps.Iter(); it.Seek(start) && it.Key() < end; it = t.gaps.Iter() {
		t.gaps.Delete(it.Key())
	}
	t.gaps.Set(start, end)
}

// merge visits the changes, including tombstones, and the committed entries that they do not replace, until visit returns false.
// It returns the digest of the committed entries that it has read.
func (t *table) merge(bound string, isBackward bool, visit func(backing.Entry) bool) digest {
	c, more := seek(t.cursor(), bound, isBackward), true
	visitChange := func(key string, changed *change) bool {
		if !isWithin(key, bound, isBackward) { // a backward scan includes the bound
			return true
		}
		for ; more && c.isValid() && c.compare(c.entry.Key, key) <= 0; c.next() {
			if c.entry.Key != key {
				more = visit(t.visible(c.entry))
			}
		}
		if more {
			more = visit(backing.Entry{Key: key, Encoded: changed.encoded})
		}
		return more
	}
	tree.Scan(&t.changes, &bound, isBackward, visitChange)
	for ; more && c.isValid(); c.next() {
		more = visit(t.visible(c.entry))
	}
	return c.digest
}
