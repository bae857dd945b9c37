package statemachine

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"sync"
	"unsafe"

	"github.com/connectraft/connect/internal/typed/tree"
	"github.com/connectraft/connect/internal/typed/undo"
)

// loggedRows is the number of latest accesses that a rowLog holds, so that a loop over a large table
// does not double its memory. It decides a command's result, so it must not change.
const loggedRows = 10_000

// reusedRows is the number of savedRows whose memory is kept between commands.
const reusedRows = 256

// rowLog records the running command's accesses to tables with a unique index. If a Put is refused,
// it finally restores the rows that were changed in place and no longer match their index entries.
type rowLog struct {
	// mu guards saveRow, because a command may read from several goroutines.
	mu sync.Mutex
	// ring holds access number n at n % loggedRows, and count is the number of accesses.
	ring  []*savedRow
	count int

	isRefused bool
	// outdated holds the rows that did not match their index entries when they left ring.
	outdated map[rowID]savedRow
}

type rowID struct {
	link *fieldLink
	key  any
}

// savedRow is a row as of one access.
type savedRow struct {
	link   *fieldLink
	number int
	// entry points to a tree.Entry, whose element has the same references as the stored row.
	entry      any
	checkpoint undo.Checkpoint
	// isUpdate is set for Put and Delete, which supersede the earlier accesses.
	isUpdate, isDeleted bool
}

// saveRow records that a command obtains or stores *row, or deletes key if row is nil.
func saveRow[K cmp.Ordered, V any](l *fieldLink, key K, row *V, isUpdate bool) {
	log := &l.uniqueIndex.set.accessed
	log.mu.Lock()
	r := log.next()
	entry, ok := r.entry.(*tree.Entry[K, V])
	if !ok {
		entry = new(tree.Entry[K, V])
	}
	entry.Key = key
	r.link, r.entry, r.isUpdate, r.isDeleted = l, entry, isUpdate, row == nil
	if row != nil {
		entry.Elem = *row
		r.checkpoint.Save(l.elem, unsafe.Pointer(&entry.Elem))
	}
	log.mu.Unlock() // each Map would compile a deferred call
}

// next returns the empty record of a new access.
func (log *rowLog) next() *savedRow {
	i := log.count % loggedRows
	if i == len(log.ring) {
		log.ring = append(log.ring, new(savedRow))
	} else if log.count >= loggedRows {
		log.release(log.ring[i])
	}
	log.ring[i].number = log.count
	log.count++
	return log.ring[i]
}

// release empties the oldest record. After a refused Put, it moves to outdated if its row needs it.
func (log *rowLog) release(r *savedRow) {
	if log.isRefused {
		key, _ := tree.Fields(r.entry)
		id := rowID{r.link, key.Interface()}
		if r.isUpdate {
			delete(log.outdated, id)
		}
		if _, hasEarlier := log.outdated[id]; !hasEarlier && r.isOutdated() {
			log.outdated[id], *r = *r, savedRow{}
			return
		}
	}
	r.checkpoint.Reset()
	reflect.ValueOf(r.entry).Elem().SetZero()
}

// refuse records that a Put was refused.
func (log *rowLog) refuse() {
	if !log.isRefused {
		log.isRefused, log.outdated = true, map[rowID]savedRow{}
	}
}

// end empties the log, and restores the outdated rows if restores is set.
func (log *rowLog) end(restores bool) {
	log.isRefused = log.isRefused && restores
	for n := max(log.count-loggedRows, 0); n < log.count; n++ {
		log.release(log.ring[n%loggedRows])
	}

	if log.isRefused {
		// Rows may share memory, so all are compared first, and the oldest copy is restored last.
		maps.DeleteFunc(log.outdated, func(_ rowID, r savedRow) bool { return !r.isOutdated() })
		newestFirst := func(a, b savedRow) int { return b.number - a.number }
		for _, r := range slices.SortedFunc(maps.Values(log.outdated), newestFirst) {
			r.checkpoint.Restore()
		}
	}

	if len(log.ring) > reusedRows {
		log.ring = slices.Clone(log.ring[:reusedRows])
	}
	log.count, log.isRefused, log.outdated = 0, false, nil
}

// isOutdated reports whether the row has changed an index key. It does not access the table, which
// would keep a row on disk in memory.
func (r *savedRow) isOutdated() (isOutdated bool) {
	t := r.link.uniqueIndex.of
	if isReplaced := *t.link != t; isReplaced || r.isDeleted {
		return false
	}

	// The key function need not accept a row that was not passed to Put.
	defer func() { isOutdated = recover() != nil || isOutdated }()
	key, row := tree.Fields(r.entry)
	primary := primaryOf(key.Interface())
	return slices.ContainsFunc(t.all, func(x *boundIndex) bool {
		stored := x.storedKey(primary)
		isIndexed := x.isActive() && (stored != "" || x.work() == "")
		return isIndexed && stored != string(x.index.keyOf(row.Addr().Interface()))
	})
}

// forgetRows empties the log without restoring a row. s may be nil.
func (s *indexSet) forgetRows() {
	if s != nil {
		s.accessed.end(false)
	}
}
