package diskstate

import (
	"errors"
	"slices"
	"sync"

	"github.com/connectraft/connect/internal/state/tree"
	"github.com/connectraft/connect/statemachine"
)

// copiedPerChangedByte extends copiedBytesMax for a large background commit, whose size the node has chosen to fit its memory.
const copiedPerChangedByte = 5

// backgroundCommit is a transaction that runs concurrently with commands and reads.
//
// Invariants while it is unfinished:
//
//   - Its changes are not modified, and their keys stay in the tables. So reads give the same results whether they observe the
//     transaction or not, and a failure loses nothing.
//   - The store has a read transaction only within store.read, because bbolt waits for all of them when it grows the mapping.
type backgroundCommit struct {
	commitContents
	// growthBytes is its part of store.growthBytes.
	growthBytes int64
	// write runs the transaction. Further calls wait for its result.
	write func() error
}

// StartCommit is like Commit, but leaves the I/O to write, which may run on any goroutine while the machine is in use. FinishCommit
// returns the result. If the commit may need a journal or a purge, write is nil and the caller must use Commit.
func (m *Machine) StartCommit(changed []statemachine.Record) (write func(), err error) {
	err = m.run(func(s *store) error {
		r, err := m.prepareCommit(s)
		if err != nil {
			return err
		}
		if s.tx == nil || !s.hasRoot || s.lacksSpace.Load() || s.hasMarks() || s.host.FreeBytes() < ampleBytes {
			return nil
		}
		return s.guard(func() error {
			if edits := s.edits(); s.fitsInMemory(edits, max(copiedBytesMax, copiedPerChangedByte*s.changedBytes)) {
				write = s.startCommit(s.contents(r, changed, edits))
			}
			return nil
		})
	})
	return write, err
}

func (s *store) startCommit(contents commitContents) (write func()) {
	b := &backgroundCommit{commitContents: contents, growthBytes: s.growthBytes.Load()}
	put := func(tx *writeTx) error { return s.writeCommit(tx, &b.commitContents) }
	b.write = sync.OnceValue(func() error {
		return s.guard(func() error { return s.transact(put) })
	})
	for _, e := range b.edits {
		e.inBackground = e.change
	}
	s.endRead()
	s.db.MaxSize, s.db.AllocSize = 0, allocBytes
	s.background, s.changedBytes = b, 0
	s.setTombstoneBytes(0)
	return func() { _ = b.write() }
}

// FinishCommit waits for the commit of StartCommit. isDurable is false if there is none, or if it found no space. The next commit then
// includes its changes and records.
func (m *Machine) FinishCommit() (isDurable bool, err error) {
	err = m.run(func(s *store) error {
		isDurable, err = s.finishCommit()
		isDurable, s.hasFinishedEarly = isDurable || s.hasFinishedEarly, false
		return err
	})
	return isDurable, err
}

func (s *store) finishCommit() (isDurable bool, err error) {
	b := s.background
	if b == nil {
		return false, nil
	}
	failure := b.write()
	s.background = nil
	switch err := s.guard(func() error { return s.resumeRead(failure) }); {
	case err == nil:
		s.dropped, s.recordsSum, s.unwritten = s.dropped[len(b.dropped):], b.recordsSum, nil
		s.releaseChanges(b.edits)
		s.growthBytes.Add(-b.growthBytes)
		return true, nil
	case errors.Is(err, ErrNoSpace):
		s.unwritten = b.records
		s.retainChanges(b.edits)
		return false, nil
	default:
		s.scope.Fail(err)
		return false, err
	}
}

// releaseChanges removes the edits of a successful background commit from memory.
func (s *store) releaseChanges(edits []edit) {
	for _, e := range edits {
		if current := e.table.byKey[e.key]; current == e.change {
			delete(e.table.byKey, e.key)
		} else {
			current.committedBytes, current.inBackground = len(e.encoded), nil
		}
	}
	for _, e := range edits { // s.tables lacks the tables that were dropped during the commit
		e.table.pruneChanges()
	}

	for _, t := range s.tables {
		t.gaps.Clear()
		if len(t.byKey) == 0 {
			t.byKey = nil // a Go map does not shrink
		}
	}
}

// pruneChanges removes the changes that byKey lacks. It builds a new tree, because deleting most keys in ascending order would merge
// and split every leaf, which allocates.
func (t *table) pruneChanges() {
	if tree.Len(&t.changes) == len(t.byKey) {
		return
	}

	var remaining tree.Tree[string, *change]
	tree.Scan(&t.changes, nil, false, func(key string, c *change) bool {
		if t.byKey[key] != nil {
			tree.Update(&remaining, key, &c)
		}
		return true
	})
	t.changes = remaining
}

// retainChanges makes the edits of a failed background commit ordinary changes again.
func (s *store) retainChanges(edits []edit) {
	for _, e := range edits {
		current := e.table.byKey[e.key]
		current.inBackground = nil
		if current == e.change {
			e.table.remember(e.key, current) // counts its size again
		}
	}
}

// withUnwritten adds the records of a failed background commit, unless changed replaces them.
func (s *store) withUnwritten(changed []statemachine.Record) []statemachine.Record {
	if len(s.unwritten) == 0 {
		return changed
	}
	isChanged := map[string]bool{}
	for _, r := range changed {
		isChanged[string(r.Key)] = true
	}
	kept := slices.DeleteFunc(slices.Clone(s.unwritten), func(r statemachine.Record) bool { return isChanged[string(r.Key)] })
	return append(kept, changed...)
}
