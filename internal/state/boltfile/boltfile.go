// Package boltfile opens and verifies the bbolt file of an on-disk state, and stores the records of statemachine.Durable in it.
package boltfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/statemachine"
)

// A state directory contains one of these files. BucketsFile belongs to package bolt, and MapsFile to package diskstate.
const (
	BucketsFile = "state.db"
	MapsFile    = "maps.db"
)

const (
	suspectFile = "doubted"
	// lockTimeout bounds the wait for another process that holds the file's lock, such as one that is exiting.
	lockTimeout = 5 * time.Second
	// PageBytes is fixed, so that a state costs the same on every machine.
	PageBytes = 4096
)

// Open opens or creates a file in dir. The caller must release it with [Close]. After [MarkSuspect], Open also verifies every page,
// and calls readAll, which must read every key and value.
func Open(dir, name string, readAll func(*bbolt.Tx) error) (*bbolt.DB, error) {
	for _, other := range []string{BucketsFile, MapsFile} {
		// The node would find no records in a new file, and delete the directory.
		if _, err := os.Stat(filepath.Join(dir, other)); err == nil && other != name {
			return nil, fmt.Errorf("bolt: %s contains %s instead of %s: a service cannot switch between server.OnDisk and server.Typed",
				dir, other, name)
		} else if vfs.IgnoreMissing(err) != nil {
			return nil, fmt.Errorf("bolt: open database: %w", err)
		}
	}
	path := filepath.Join(dir, name)
	if isPartlyCreated(path) {
		_ = os.Truncate(path, 0) // otherwise it is reported as corrupt
	}
	options := bbolt.Options{PageSize: PageBytes, FreelistType: bbolt.FreelistMapType, InitialMmapSize: mapBytes(path)}
	options.NoStatistics = name != MapsFile // package diskstate counts its free pages
	db, _, err := open(path, options)
	if errors.Is(err, syscall.ENOMEM) { // the address space may still suffice for the file alone
		options.InitialMmapSize = 0
		db, _, err = open(path, options)
	}
	if err != nil {
		return nil, err
	}
	mapped.Add(1)
	if runtime.GOOS == "linux" {
		Pace(db, func() error { return writeBack(path) })
	}
	if err := check(db, path, readAll); err != nil {
		return nil, errors.Join(err, Close(db))
	}
	if err := (vfs.OS{}).SyncDir(dir); err != nil { // bbolt fsyncs the file, but not its directory entry
		return nil, errors.Join(fmt.Errorf("bolt: open database: %w", err), Close(db))
	}
	return db, nil
}

// writeBack is vfs.WriteBack for a database file. It uses a new descriptor, so that bbolt's own still reports every write error to its
// fsync. Without a free descriptor it does nothing.
func writeBack(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()
	return vfs.WriteBack(file)
}

// isPartlyCreated reports whether a process was killed while bbolt wrote the four pages of a new file. The first commit would have
// changed the transaction ID in page 0.
func isPartlyCreated(path string) bool {
	if info, err := os.Stat(path); err != nil || info.Size() >= 4*PageBytes {
		return false
	}
	content, _ := os.ReadFile(path)
	return len(content) >= PageBytes && page(content).u64(metaChecksumAt-idBytes) == 0
}

// Close closes the result of Open. It waits for running transactions.
func Close(db *bbolt.DB) error {
	mapped.Add(-1)
	return db.Close()
}

// View calls read with a transaction on a file that is not open for writing. It does not modify the file.
func View(path string, read func(*bbolt.Tx) error) error {
	db, file, err := open(path, bbolt.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	// bbolt does not unlock a read-only file, so a child process that is being started would keep the lock.
	if err = errors.Join(Guard(func() error { return db.View(read) }), vfs.Unlock(file), db.Close()); err != nil {
		return fmt.Errorf("bolt: %s: %w", path, err)
	}
	return nil
}

// Guard runs a function that accesses mapped pages, and converts a panic or a memory fault to statemachine.ErrCorrupt. bbolt does
// not validate its pages, so corruption and read errors appear in these ways.
func Guard(access func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		v := recover()
		if cause, _ := v.(error); errors.Is(cause, statemachine.ErrCorrupt) {
			err = cause
		} else if v != nil {
			err = fmt.Errorf("%w: %v", statemachine.ErrCorrupt, v)
		}
	}()
	return access()
}

// MarkSuspect makes the next Open verify the entire file. If the marker cannot be written, only that verification is skipped.
func MarkSuspect(dir string) {
	if marker, err := os.OpenFile(filepath.Join(dir, suspectFile), os.O_WRONLY|os.O_CREATE, 0o600); err == nil {
		_ = marker.Close()
	}
}

// MarkCorrupt makes Open reject the file, for corruption that verification would miss. It makes the marker of MarkSuspect nonempty,
// without using a disk block.
func MarkCorrupt(dir string) {
	MarkSuspect(dir)
	_ = os.Truncate(filepath.Join(dir, suspectFile), 1)
}

func open(path string, options bbolt.Options) (db *bbolt.DB, file *os.File, err error) {
	options.Timeout = lockTimeout
	options.NoSync = vfs.SkipFlush
	options.OpenFile = func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
		file, err = os.OpenFile(name, flag, mode)
		return file, err
	}
	err = Guard(func() error {
		db, err = bbolt.Open(path, 0o600, &options)
		return err
	})
	if err != nil {
		_ = file.Close() // bbolt leaves it open after a panic
		return nil, nil, openError(path, err)
	}
	return db, file, nil
}

// openError distinguishes a corrupt file from one that cannot be opened now.
func openError(path string, err error) error {
	if errors.Is(err, bbolterrors.ErrInvalid) {
		err = explainInvalid(path)
	}
	failed, isPath := errors.AsType[*fs.PathError](err)
	_, isSystem := errors.AsType[syscall.Errno](err)
	switch {
	case errors.Is(err, bbolterrors.ErrTimeout):
		return fmt.Errorf("bolt: %s is in use by another process", path)
	case errors.Is(err, syscall.ENOMEM):
		return fmt.Errorf("bolt: mmap %s: %w: the process needs address space for the whole file (ulimit -v, LimitAS)", path, err)
	case isPath:
		return fmt.Errorf("bolt: open database: %w", failed)
	case isSystem:
		return fmt.Errorf("bolt: open database: %w", err)
	}
	return corrupt(path, err)
}

func corrupt(path string, err error) error {
	if errors.Is(err, statemachine.ErrCorrupt) {
		return fmt.Errorf("bolt: %s: %w", path, err)
	}
	return fmt.Errorf("bolt: %w: %s: %w", statemachine.ErrCorrupt, path, err)
}

// check rejects a truncated file. If the file is suspect, it also checks every page.
func check(db *bbolt.DB, path string, readAll func(*bbolt.Tx) error) error {
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("bolt: %w", err)
	}
	marker := filepath.Join(filepath.Dir(path), suspectFile)
	return db.View(func(tx *bbolt.Tx) error {
		if tx.Size() > info.Size() {
			return fmt.Errorf("bolt: %w: %s is truncated to %d of %d bytes", statemachine.ErrCorrupt, path, info.Size(), tx.Size())
		}
		switch mark, err := os.Stat(marker); {
		case err != nil:
			return vfs.IgnoreMissing(err)
		case mark.Size() > 0:
			return corrupt(path, errors.New("an earlier run has marked the file as corrupt"))
		}
		// tx.Check reads the pages in its own goroutine, where a fault would crash the process at every start.
		err := Guard(func() error { return readAll(tx) })
		if err == nil {
			for found := range tx.Check() { // drain the channel, or its goroutine leaks
				err = cmp.Or(err, found)
			}
		}
		if err != nil {
			return corrupt(path, err)
		}
		return os.Remove(marker)
	})
}
