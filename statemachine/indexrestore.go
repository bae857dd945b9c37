package statemachine

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"sync"
	"unsafe"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/tree"
	"github.com/connectraft/connect/internal/state/undo"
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
	// outdated holds the rows that did not match their index entries when they left ring. It is
	// used below contract.ReferencesFormat, where each access has its own copy.
	outdated map[rowID]*savedRow
	// copies is used from that level, if sharesCopies is set.
	copies       rowCopies
	sharesCopies bool
}

type rowID struct {
	table *tableIndexes
	key   any
}

// savedRow is a row as of one access.
type savedRow struct {
	link   *fieldLink
	id     rowID
	number int
	// entry points to a tree.Entry, whose element has the same references as the stored row.
	entry      any
	checkpoint undo.Checkpoint
	// isUpdate is set for Put and Delete, which supersede the earlier accesses.
	isUpdate, isDeleted bool

	// copies replaces checkpoint in the latest record of a row; see rowCopies. othersBefore is the
	// length of rowCopies.others when it was made.
	copies       *undo.Node
	othersBefore int
}

func newestFirst(a, b *savedRow) int { return b.number - a.number }

// saveRow records that a command obtains or stores *row, or deletes key if row is nil.
func saveRow[K cmp.Ordered, V any](l *fieldLink, key K, row *V, isUpdate bool) {
	if l.uniqueIndex == nil {
		if row != nil && l.rows.needsOther(l) {
			l.rows.saveOther(l, unsafe.Pointer(new(*row)))
		}
		return
	}

	l.rows.mu.Lock()
	r := l.rows.next(l, key)
	entry, ok := r.entry.(*tree.Entry[K, V])
	if !ok {
		entry = new(tree.Entry[K, V])
	}
	entry.Key = key
	r.entry, r.isUpdate, r.isDeleted = entry, isUpdate, row == nil
	if row != nil {
		entry.Elem = *row
	}
	l.rows.save(r, unsafe.Pointer(&entry.Elem))
	l.rows.mu.Unlock() // each Map would compile a deferred call
}

// needsOther reports whether an access to a Map must be passed to saveOther.
func (log *rowLog) needsOther(l *fieldLink) bool {
	isCurrent := l.machine.commands.format >= contract.ReferencesFormat
	return l.uniqueIndex == nil && isCurrent && !log.copies.hasUnknownOthers.Load()
}

// saveOther records an access to a Map without a unique index.
func (log *rowLog) saveOther(l *fieldLink, elem unsafe.Pointer) {
	log.mu.Lock()
	defer log.mu.Unlock()
	if c := &log.copies; len(c.others) < loggedRows {
		c.others = append(c.others, otherElement{l.field, elem})
	} else {
		c.hasUnknownOthers.Store(true)
	}
}

// next returns the empty record of a new access.
func (log *rowLog) next(l *fieldLink, key any) *savedRow {
	log.sharesCopies = l.machine.commands.format >= contract.ReferencesFormat
	i := log.count % loggedRows
	if i == len(log.ring) {
		log.ring = append(log.ring, new(savedRow))
	} else if log.count >= loggedRows {
		log.release(i)
	}

	r := log.ring[i]
	r.link, r.id, r.number = l, rowID{l.uniqueIndex.of, key}, log.count
	log.count++
	return r
}

// save copies what the element of a new record refers to.
func (log *rowLog) save(r *savedRow, elem unsafe.Pointer) {
	if log.sharesCopies {
		log.copies.save(r, elem)
	} else if !r.isDeleted {
		r.checkpoint.Save(r.link.elem, elem)
	}
}

// release empties the oldest record, ring[i]. After a refused Put, it keeps one that its row needs.
func (log *rowLog) release(i int) {
	r := log.ring[i]
	if log.isRefused && log.keepIfOutdated(r) {
		log.ring[i] = new(savedRow)
		return
	}
	log.copies.release(r)
	r.checkpoint.Reset()
	reflect.ValueOf(r.entry).Elem().SetZero()
}

func (log *rowLog) keepIfOutdated(r *savedRow) (isKept bool) {
	if log.sharesCopies {
		return r.copies != nil && r.isOutdated()
	}

	if r.isUpdate {
		delete(log.outdated, r.id)
	}
	if log.outdated[r.id] != nil || !r.isOutdated() {
		return false
	}
	log.outdated[r.id] = r
	return true
}

// refuse records that a Put was refused.
func (log *rowLog) refuse() {
	if !log.isRefused {
		log.isRefused, log.outdated = true, map[rowID]*savedRow{}
	}
}

// end empties the log, and restores the outdated rows if restores is set.
func (log *rowLog) end(restores bool) {
	log.isRefused = log.isRefused && restores
	if log.isRefused && log.sharesCopies {
		log.isRefused = false
		log.copies.restore(log.ring[:min(log.count, loggedRows)])
	}
	log.copies.forget(log.count)
	for n := max(log.count-loggedRows, 0); n < log.count; n++ {
		// The garbage collector frees the records that are not reused.
		if i := n % loggedRows; i < reusedRows || log.isRefused {
			log.release(i)
		}
	}

	if log.isRefused {
		// Rows may share memory, so all are compared first, and the oldest copy is restored last.
		maps.DeleteFunc(log.outdated, func(_ rowID, r *savedRow) bool { return !r.isOutdated() })
		for _, r := range slices.SortedFunc(maps.Values(log.outdated), newestFirst) {
			r.checkpoint.Restore()
		}
	}

	log.copies.graph.Reset()
	if len(log.ring) > reusedRows {
		log.ring = slices.Clone(log.ring[:reusedRows])
	}
	log.count, log.isRefused, log.outdated = 0, false, nil
}

// isOutdated reports whether the row has changed an index key. It does not access the table, which
// would keep a row on disk in memory.
func (r *savedRow) isOutdated() (isOutdated bool) {
	if r.isDeleted || r.id.table.isReplaced() {
		return false
	}

	// The key function need not accept a row that was not passed to Put.
	defer func() { isOutdated = recover() != nil || isOutdated }()
	_, row := tree.Fields(r.entry)
	primary := primaryOf(r.id.key)
	return slices.ContainsFunc(r.id.table.all, func(x *boundIndex) bool {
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
