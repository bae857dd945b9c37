package diskstate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/statemachine"
)

var errNotOpen = errors.New("the on-disk state is not open")

// store is an open file with its tables. It does not depend on the service's types.
//
// Invariants:
//
//   - The goroutine that calls the Machine owns tx, the tables and the bookkeeping of commits. Snapshots, scrubs, compactions and
//     transfers begin their own transactions, so they see only what is in the file.
//   - tx ends before a write transaction begins, because bbolt waits for all readers when it grows the mapping. Any write thus
//     invalidates the cursors of tx, and all bytes that alias the file through it.
//   - At most one background commit exists, and finishCommit precedes any other write.
//   - Code that reads the mapped file reports corruption by panicking, so it must run under guard or boltfile.Guard.
//   - Locks are acquired in this order: Machine.installing, the lock of scope, mu, integrity.mu, frozen.mu.
type store struct {
	dir    string
	db     *bbolt.DB
	file   *os.File // for boltfile.Begin
	host   Host
	logger *slog.Logger
	scope  backing.Scope

	// mu serializes the use of tx and its cursors, because a command may read from several goroutines.
	mu sync.Mutex
	// tx reads the last commit. It is nil after close, after a commit that cannot be retried, and between reads during a background commit.
	tx *bbolt.Tx
	// view is a cache for bucketCursor.
	view      *view
	integrity integrity
	savepoint savepoint
	// frozen includes the commits that snapshots are reading. integrity.mu guards it.
	frozen    []*frozen
	snapshots sync.WaitGroup

	// tables holds the table of each Map field, in the order of value.Outline.Maps. An element is nil until the field has a table.
	tables []*table
	// dropped holds the IDs of the tables that the next commit deletes.
	dropped []uint64
	lastID  uint64
	// changedBytes estimates the memory that the uncommitted changes need, except for those of the background commit.
	changedBytes int
	// growthBytes is the result of Machine.GrowthBytes.
	growthBytes atomic.Int64
	recordsSum  uint32
	// tombstoneBytes is the sum of table.tombstoneBytes at the last check of the budget, until the next commit; see tombstones.go.
	tombstoneBytes int64
	// background is nil unless a background commit is unfinished. unwritten holds the records of one that found no space.
	background *backgroundCommit
	unwritten  []statemachine.Record
	// hasFinishedEarly is set if a command has waited for the background commit to be durable, until FinishCommit reports that.
	hasFinishedEarly bool
	// hasRoot and hasJournal describe the file.
	hasRoot, hasJournal bool
	// restoredUpTo holds the highest key of each table during a restore, and is nil otherwise.
	restoredUpTo map[*table]string
	// lacksSpace is the result of Machine.LacksSpace.
	lacksSpace atomic.Bool
	// fileBytes is the size of the file at the start of the last transaction.
	fileBytes atomic.Int64
	// closing is closed to abort the transfers of the file.
	closing chan struct{}
}

func openStore(dir string, host Host, noSync bool) (*store, error) {
	s := &store{dir: dir, host: host, closing: make(chan struct{})}
	s.scope.Savepoint = &s.savepoint
	if err := s.readIntegrity(); err != nil {
		return nil, err
	}
	db, err := boltfile.Open(dir, boltfile.MapsFile, func(tx *bbolt.Tx) error { return verifyFile(context.Background(), tx) })
	if err != nil {
		return nil, err
	}
	db.NoSync, db.NoGrowSync = db.NoSync || noSync, noSync
	s.db = db
	if s.file, err = os.Open(db.Path()); err != nil {
		return nil, errors.Join(err, boltfile.Close(db))
	}
	if s.tx, err = db.Begin(false); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *store) newTable() *table {
	s.lastID++
	return &table{store: s, id: s.lastID}
}

// guard runs a function that accesses the mapped file. Corruption fails the state, and marks the file for verification.
func (s *store) guard(access func() error) error {
	err := boltfile.Guard(access)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("state in %s: %w", s.dir, err)
	if errors.Is(err, errDigestMismatch) && !s.integrity.isStored.Load() {
		boltfile.MarkCorrupt(s.dir) // the next Open has no digests to compare
	}
	if errors.Is(err, statemachine.ErrCorrupt) {
		boltfile.MarkSuspect(s.dir)
		s.scope.Fail(err)
	}
	return err
}

// read runs a function that uses the read transaction, and aborts the current command if it fails.
func (s *store) read(access func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lastTx := s.integrity.lastTx.Load()
	if s.background != nil {
		var err error
		if s.tx, err = boltfile.Begin(s.db, s.file, false); err != nil {
			s.scope.Abort(err)
		}
		defer s.endRead()
		if s.view != nil && !s.view.IsValidIn(s.tx) {
			s.view = nil
		}
	}
	if s.tx == nil {
		s.scope.Abort(errNotOpen)
	}
	err := s.guard(func() error {
		verifyCurrent(s.tx, lastTx)
		access()
		return nil
	})
	if err != nil {
		s.scope.Abort(err)
	}
}

func (s *store) endRead() {
	if s.tx != nil {
		_ = s.tx.Rollback() // read-only
		s.tx = nil
	}
}

func (s *store) close() error {
	close(s.closing)
	s.setTombstoneBytes(0)
	if s.background != nil {
		_ = s.background.write() // the log has the changes of a commit that was not finished
	}
	s.endRead()
	s.snapshots.Wait()
	return errors.Join(boltfile.Close(s.db), s.file.Close())
}
