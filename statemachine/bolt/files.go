package bolt

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/statemachine"
)

const (
	stateFile = "state.db"
	doubtFile = "doubted"
	// lockTimeout bounds the wait for another process that holds the file's lock, such as one that is exiting.
	lockTimeout = 5 * time.Second
	// pageBytes is fixed, so that a state costs the same on every machine.
	pageBytes = 4096
)

// Open opens the state in a directory and begins a transaction.
func (m *machine) Open(dir string) (records []statemachine.Record, err error) {
	m.dir = dir
	if err := m.open(); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	if bucket := m.tx.Bucket(recordsBucket); bucket != nil {
		err = bucket.ForEach(func(key, value []byte) error {
			records = append(records, statemachine.Record{Key: append([]byte{}, key...), Value: append([]byte{}, value...)})
			return nil
		})
	}
	return records, err
}

// open opens the file, or creates it, runs the quick checks, and begins a transaction.
func (m *machine) open() (err error) {
	path := filepath.Join(m.dir, stateFile)
	var file *os.File
	before := debug.SetPanicOnFault(true)
	defer debug.SetPanicOnFault(before)
	defer func() {
		if v := recover(); v != nil { // bbolt trusts its pages
			err = fmt.Errorf("bolt: %w: %s: %v", statemachine.ErrCorrupt, path, v)
			if m.db == nil && file != nil {
				_ = file.Close() // releases the lock
			}
			m.db, m.tx = nil, nil
		}
	}()
	options := bbolt.Options{Timeout: lockTimeout, PageSize: pageBytes,
		FreelistType: bbolt.FreelistMapType, InitialMmapSize: mapBytes(path), NoStatistics: true,
		OpenFile: func(name string, flag int, mode os.FileMode) (f *os.File, err error) {
			f, err = os.OpenFile(name, flag, mode)
			file = f
			return f, err
		}}
	m.db, err = bbolt.Open(path, 0o600, &options)
	if errors.Is(err, syscall.ENOMEM) { // the address space may still suffice for the file alone
		options.InitialMmapSize = 0
		m.db, err = bbolt.Open(path, 0o600, &options)
	}
	if err != nil {
		return openError(path, err)
	}
	mapped.Add(1)
	if err := m.check(path); err != nil {
		return err
	}
	if err := (vfs.OS{}).SyncDir(m.dir); err != nil { // bbolt syncs the file, but not its directory entry
		return fmt.Errorf("bolt: open database: %w", err)
	}
	if err := m.db.Update(m.makeBuckets); err != nil { // committed at once, so that reads see them
		return fmt.Errorf("bolt: create buckets: %w", err)
	}
	m.tx, err = m.db.Begin(true)
	return err
}

// makeBuckets creates any missing buckets of those that were passed to Buckets.
func (m *machine) makeBuckets(tx *bbolt.Tx) error {
	for _, name := range m.buckets {
		if tx.Bucket(name) != nil {
			continue
		}
		if _, err := tx.CreateBucket(name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// openError tells a damaged file from one that cannot be opened now.
func openError(path string, err error) error {
	_, isPath := errors.AsType[*fs.PathError](err)
	_, isSystem := errors.AsType[syscall.Errno](err)
	switch {
	case errors.Is(err, bbolterrors.ErrTimeout):
		return fmt.Errorf("bolt: %s is in use by another process", path)
	case errors.Is(err, syscall.ENOMEM):
		return fmt.Errorf("bolt: mmap %s: %w: the process needs address space for the whole file (ulimit -v, LimitAS)", path, err)
	case isPath || isSystem:
		return fmt.Errorf("bolt: open database: %w", err)
	}
	return fmt.Errorf("bolt: %w: %s: %w", statemachine.ErrCorrupt, path, err)
}

// check rejects a truncated file. If the doubt file exists, it also checks every page.
func (m *machine) check(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("bolt: %w", err)
	}
	doubt := filepath.Join(m.dir, doubtFile)
	_, doubted := os.Stat(doubt)
	err = m.db.View(func(tx *bbolt.Tx) (err error) {
		if tx.Size() > info.Size() {
			return fmt.Errorf("bolt: %w: %s is truncated to %d of %d bytes", statemachine.ErrCorrupt, path, info.Size(), tx.Size())
		}
		if doubted != nil {
			return nil
		}
		if err := readAll(tx); err != nil {
			return fmt.Errorf("bolt: %w: %s: %w", statemachine.ErrCorrupt, path, err)
		}
		for found := range tx.Check() { // drain the channel, or its goroutine leaks
			if err == nil {
				err = fmt.Errorf("bolt: %w: %s: %w", statemachine.ErrCorrupt, path, found)
			}
		}
		return err
	})
	if err == nil && doubted == nil {
		err = os.Remove(doubt)
	}
	return err
}

// readAll reads every key and value, to find pages that the disk cannot read. tx.Check reads them in a goroutine of its own,
// where the fault would crash the process, and do so again at each start.
func readAll(tx *bbolt.Tx) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("%v", v)
		}
	}()
	s := streamWriter{bufio.NewWriterSize(crc32.NewIEEE(), bufferBytes)} // the checksum reads every byte
	return tx.ForEach(s.bucket)
}

// mapped is the number of states that this process has mapped. The address space is 128 TiB, and there may be 16,384 groups. So
// the first 1,024 states get mapBytesMost each, and later ones less and less, down to 1 GiB.
var mapped atomic.Int64

const (
	mapBytesMost   int64 = 16 << 30
	mapBytesShared int64 = 16 << 40
	// Under a limit of address space, state n gets at most 1/(limitShares*n) of it. For 16,384 states that adds up to a third, so
	// the heap keeps most.
	limitShares = 32
)

// mapBytes is how much of the file is mapped at first. To grow the mapping, bbolt waits for running reads, and commands
// would wait too. The mapping uses address space, not memory. Only Windows grows the file to that size.
func mapBytes(path string) int {
	if runtime.GOOS == "windows" || math.MaxInt == math.MaxInt32 {
		return 0
	}
	n := mapped.Load() + 1
	size := min(mapBytesMost, mapBytesShared/n)
	if info, err := os.Stat(path); err == nil {
		size = max(size, 8*info.Size())
	}
	if limit := addressLimit(); limit < math.MaxInt64 {
		share := limit / limitShares / uint64(n)
		size = min(size, int64(1)<<bits.Len64(share)>>1) // rounded down to a power of two, because bbolt rounds up to one
	}
	return int(size)
}

// Close discards uncommitted changes. It waits for running read transactions.
func (m *machine) Close() (err error) {
	if m.tx != nil {
		if err = m.tx.Rollback(); errors.Is(err, bbolterrors.ErrTxClosed) { // a failed commit has closed it
			err = nil
		}
	}
	if m.db != nil {
		err = errors.Join(err, m.db.Close())
		mapped.Add(-1)
	}
	m.db, m.tx = nil, nil
	return err
}
