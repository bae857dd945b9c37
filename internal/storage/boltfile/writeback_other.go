//go:build !linux

package boltfile

import (
	"os"

	"go.etcd.io/bbolt"
)

// Commit commits tx. Only Linux can start writeback before the fsync.
func Commit(tx *bbolt.Tx, _ *os.File) error { return tx.Commit() }
