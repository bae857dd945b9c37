package diskstate

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"

	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/system/vfs"
)

// ErrNoSpace means that a commit did not fit on the disk. It has stored nothing, the machine remains usable, and the next commit must
// include its records.
var ErrNoSpace = errors.New("no space for the commit")

const (
	// ampleBytes is the free space above which the growth of the file is not limited.
	ampleBytes = 1 << 30
	// Below that, copies of existing pages may extend the file until its free pages equal 1/copyShare of the free space. The file
	// never shrinks, so the log could not get this space back.
	copyShare = 8
	// anyGrowth lets a transaction use all free space.
	anyGrowth = ampleBytes
	// allocBytes is the step in which the file grows while space is ample. It is bbolt's default.
	allocBytes = 16 << 20
	// leafElementBytes is bbolt's header for each entry.
	leafElementBytes = 16
)

// Host is the node that runs a Machine.
type Host interface {
	// FreeBytes returns the free space of the state's file system, or math.MaxInt64 if it is unknown.
	FreeBytes() int64
	// RecordGrowth is called with each increase of Machine.GrowthBytes.
	RecordGrowth(bytes int)
	// AwaitSpace pauses before a new or restored state is written again. An error ends the attempts.
	AwaitSpace(cause error) error
}

// noHost is the Host of an offline tool.
type noHost struct{}

func (noHost) FreeBytes() int64             { return math.MaxInt64 }
func (noHost) RecordGrowth(int)             {}
func (noHost) AwaitSpace(cause error) error { return cause }

// SetHost must be called before Open, if at all.
func (m *Machine) SetHost(h Host) { m.host = h }

// LacksSpace reports whether the last commit has left changes in memory, so that Commit should be called again. Those changes are
// durable if that commit succeeded. It may be called from any goroutine.
func (m *Machine) LacksSpace() bool {
	s := m.store.Load()
	return s != nil && s.lacksSpace.Load()
}

// GrowthBytes returns how much data the uncommitted changes add. Deletes do not reduce it, because they may free no page. It may be
// called from any goroutine.
func (m *Machine) GrowthBytes() int64 {
	if s := m.store.Load(); s != nil {
		return s.growthBytes.Load()
	}
	return 0
}

func (s *store) recordGrowth(bytes int) {
	if bytes > 0 {
		s.growthBytes.Add(int64(bytes))
		s.host.RecordGrowth(bytes)
	}
}

// entryBytes returns the size of an entry in a leaf page, or 0 if it has no encoding.
func entryBytes(key string, encodedBytes int) int {
	if encodedBytes == 0 {
		return 0
	}
	return leafElementBytes + len(key) + entryHeaderBytes + encodedBytes
}

// ReusableBytes returns the size of the file's free pages. It may be called from any goroutine.
func (m *Machine) ReusableBytes() int64 {
	if s := m.store.Load(); s != nil {
		return s.reusableBytes()
	}
	return 0
}

func (s *store) reusableBytes() int64 {
	stats := s.db.Stats()
	pages := stats.FreePageN
	if stats.OpenTxN <= 1 { // only s.tx, so no snapshot needs the pages that the last commits have freed
		pages += stats.PendingPageN
	}
	return int64(pages) * boltfile.PageBytes
}

// update runs a write transaction that stores about added bytes of entries, and renews the read transaction.
func (s *store) update(added int, write func(*writeTx) error) error {
	if s.tx == nil {
		return errNotOpen
	}
	s.db.MaxSize, s.db.AllocSize = 0, allocBytes
	if free := s.host.FreeBytes(); free < ampleBytes {
		// bbolt checks MaxSize before it writes, so a transaction that is too large does not fill the disk.
		growth := 2*int64(added) + max(0, free/copyShare-s.reusableBytes()) // new pages may be half empty
		s.db.MaxSize, s.db.AllocSize = int(min(s.tx.Size()+min(growth, free), math.MaxInt)), 0
	}
	s.endRead() // bbolt waits for all read transactions when it grows the mapping
	return s.resumeRead(s.transact(write))
}

// resumeRead begins the read transaction after a write transaction, and converts a failure of that to ErrNoSpace if it can be retried.
func (s *store) resumeRead(failure error) error {
	if failure != nil && !isRetryable(failure) {
		return failure
	}
	v, err := s.begin(false)
	if err != nil {
		return err
	}
	if s.tx, s.view = v.tx, v; failure == nil {
		return nil
	}
	_ = os.Truncate(s.db.Path(), s.tx.Size()) // releases the blocks of a partial write; otherwise later commits reuse them
	return fmt.Errorf("%w: %w", ErrNoSpace, failure)
}

// isRetryable reports whether a transaction failed for lack of space, and left the last commit intact. That excludes a failed fsync,
// whatever its error number: the contents of the file are then unknown.
func isRetryable(err error) bool {
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return failed.Op == "write" && vfs.IsNoSpace(failed)
	}
	return errors.Is(err, bbolterrors.ErrMaxSizeReached)
}
