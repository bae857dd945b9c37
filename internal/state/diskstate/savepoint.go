package diskstate

import (
	"slices"

	"github.com/connectraft/connect/internal/state/undo"
)

// savepoint implements backing.Savepoint. A rollback restores the uncommitted changes of the tables, so it copies no entry of the
// file, and needs no disk space.
//
// Invariants:
//
//   - No commit starts while isActive is set. An earlier background commit may finish, so earlier holds encodings, not pointers
//     to changes that may have left their table.
//   - The write's own changes reach the file only as the marks of a large delete. A rollback leaves those in place, and removes
//     atomicMark from table.deleted, which makes their entries visible again.
type savepoint struct {
	// id increases at the start and at the end of each atomic write.
	id       uint64
	isActive bool
	// earlier has an element for the first change of each key.
	earlier []earlierChange
	// marked counts the entries that have received an atomicMark.
	marked map[*table]int
}

// earlierChange is what a table had for a key before the write.
type earlierChange struct {
	table *table
	key   string
	// exists is set if the key had an uncommitted change, whose encoding is encoded.
	exists  bool
	encoded []byte
}

func (p *savepoint) Begin() { p.id, p.isActive = p.id+1, true }

func (p *savepoint) End(rollsBack bool) {
	p.id, p.isActive = p.id+1, false
	if rollsBack {
		for t, count := range p.marked {
			t.deleted &^= atomicMark
			t.length += count
			t.gaps.Clear()
		}
		for _, e := range slices.Backward(p.earlier) {
			e.restore()
		}
	}
	p.earlier, p.marked = undo.Truncate(p.earlier), nil
}

// includes reports whether the running atomic write has made a change, which may be nil.
func (p *savepoint) includes(c *change) bool { return p.isActive && c != nil && c.savepointID == p.id }

// beforeChange is called with the current change of a key, or with nil.
func (p *savepoint) beforeChange(t *table, key string, c *change) {
	if !p.isActive || p.includes(c) {
		return
	}
	e := earlierChange{table: t, key: key, exists: c != nil}
	if e.exists {
		e.encoded = c.encoded
	}
	p.earlier = append(p.earlier, e)
}

// countMarked adds to the number of a table's entries that a rollback makes visible again.
func (p *savepoint) countMarked(t *table, count int) {
	if p.marked == nil {
		p.marked = map[*table]int{}
	}
	p.marked[t] += count
}

// compact drops the records that marks have made unnecessary, so that a large delete stays within the memory limit.
func (p *savepoint) compact() {
	p.earlier = slices.DeleteFunc(p.earlier, func(e earlierChange) bool { return !e.exists && e.table.byKey[e.key] == nil })
}

func (e earlierChange) restore() {
	t := e.table
	t.gaps.Clear()
	if e.exists {
		t.replace(e.key, e.encoded, nil)
		return
	}
	c := t.byKey[e.key]
	if c == nil {
		return
	}
	if c.encoded != nil {
		t.length--
	}
	if c.committedBytes > 0 {
		t.length++
	}
	t.forget(e.key, c)
}
