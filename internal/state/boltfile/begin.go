package boltfile

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/statemachine"
)

// metaChecksumAt is the offset of the FNV-1a checksum in a meta page. It covers the bytes between the header and itself.
const metaChecksumAt = 72

// Begin is like db.Begin, but first checks that file, which db has mapped, has a valid meta page. Without one, bbolt panics while it
// holds its locks, so that db could never be closed.
func Begin(db *bbolt.DB, file *os.File, isWritable bool) (*bbolt.Tx, error) {
	if err := checkMeta(file); err != nil {
		return nil, err
	}
	return db.Begin(isWritable)
}

var errInvalidMeta = fmt.Errorf("%w: both meta pages are invalid", statemachine.ErrCorrupt)

// checkMeta returns errInvalidMeta unless a meta page is valid. If a read has failed, the error also wraps its *fs.PathError.
func checkMeta(file *os.File) error {
	failure := errInvalidMeta
	for id := range int64(2) {
		var meta [metaChecksumAt + 8]byte
		if _, err := file.ReadAt(meta[:], id*PageBytes); errors.Is(err, os.ErrClosed) {
			return err
		} else if err != nil {
			failure = fmt.Errorf("%w or unreadable: %w", errInvalidMeta, err)
		}
		hash := fnv.New64a()
		hash.Write(meta[headerBytes:metaChecksumAt])
		if hash.Sum64() == page(meta[:]).u64(metaChecksumAt) {
			return nil
		}
	}
	return failure
}

// explainInvalid finds the cause of bbolt's ErrInvalid, which it also returns if it has failed to read the meta pages.
func explainInvalid(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	if info, err := file.Stat(); err == nil && info.Size() < 2*PageBytes {
		return errInvalidMeta
	}
	return cmp.Or[error](checkMeta(file), &fs.PathError{Op: "read", Path: path, Err: errors.New("temporary failure")})
}

// DuplicateMeta repairs the first two pages of the output of bbolt.Tx.WriteTo. That gives the second meta page an earlier transaction ID
// than its contents have, so the file would seem to have lost a write if the next commit tore the first one.
func DuplicateMeta(file []byte) { copy(file[PageBytes+headerBytes:], file[headerBytes:PageBytes]) }
