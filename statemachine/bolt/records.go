package bolt

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/storage/boltfile"
	"github.com/connectraft/connect/statemachine"
)

// Records reads the [statemachine.Durable] records of a state on disk, without needing the service's binary. It returns
// no records if dir contains no complete state. Records does not modify the directory. The node must not be running.
func Records(dir string) (records []statemachine.Record, err error) {
	path := filepath.Join(dir, boltfile.BucketsFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	err = boltfile.View(path, func(tx *bbolt.Tx) error {
		records = boltfile.Records(tx)
		return nil
	})
	return records, err
}
