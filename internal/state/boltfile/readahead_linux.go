package boltfile

import (
	"sync"
	"syscall"

	"go.etcd.io/bbolt"
)

// scans counts the callers of ReadAhead for each database.
var scans = struct {
	sync.Mutex
	count map[*bbolt.DB]int
}{count: map[*bbolt.DB]int{}}

// ReadAhead enables the kernel's read-ahead for a scan of the whole file. bbolt disables it, so each uncached page would cost one
// disk read. The caller must call stop before tx ends, because only a transaction keeps the mapping in place.
func ReadAhead(tx *bbolt.Tx) (stop func()) {
	db := tx.DB()
	add := func(delta int) {
		scans.Lock()
		defer scans.Unlock()
		advice := uintptr(syscall.MADV_NORMAL)
		if scans.count[db] += delta; scans.count[db] == 0 {
			advice = syscall.MADV_RANDOM
			delete(scans.count, db)
		}
		_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, db.Info().Data, uintptr(tx.Size()), advice) // affects only the speed
	}
	add(1)
	return func() { add(-1) }
}
