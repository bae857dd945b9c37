package boltfile

import (
	"os"
	"sync"
	"time"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// writebackInterval is the time in which bbolt writes about 1 MiB.
const writebackInterval = 3 * time.Millisecond

// Commit is like tx.Commit, but sends the pages of the database's file to the disk while bbolt is still writing further ones. The disk
// would otherwise be idle until the fsync, and then receive them all at once, which delays the fsyncs of the WAL.
func Commit(tx *bbolt.Tx, file *os.File) error {
	if tx.DB().NoSync {
		return tx.Commit()
	}
	var writeback sync.WaitGroup
	defer writeback.Wait()
	done := make(chan struct{})
	defer close(done)
	writeback.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(writebackInterval):
				_ = unix.SyncFileRange(int(file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE) // bbolt's fsync still reports write errors
			}
		}
	})
	return tx.Commit()
}
