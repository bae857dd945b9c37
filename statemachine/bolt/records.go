package bolt

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/statemachine"
)

// Records reads the [statemachine.Durable] records of a state on disk, without needing the service's binary. It returns
// no records if dir contains no complete state. Records does not modify the directory. The node must not be running.
func Records(dir string) (records []statemachine.Record, err error) {
	path := filepath.Join(dir, stateFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // the file may be shorter than its meta page says
	defer func() {
		if v := recover(); v != nil { // bbolt trusts its pages
			records, err = nil, fmt.Errorf("bolt: %w: %s: %v", statemachine.ErrCorrupt, path, v)
		}
	}()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
	if err != nil {
		return nil, openError(path, err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	err = db.View(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket(recordsBucket)
		if bucket == nil {
			return nil
		}
		return bucket.ForEach(func(key, value []byte) error {
			records = append(records, statemachine.Record{Key: bytes.Clone(key), Value: bytes.Clone(value)})
			return nil
		})
	})
	return records, err
}
