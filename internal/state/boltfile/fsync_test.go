package boltfile_test

import (
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/test/fsynctest"
)

func TestOpenAndCommitAreDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		var db *bbolt.DB
		fsynctest.Record(t, dir, func() (err error) {
			db, err = boltfile.Open(dir, boltfile.MapsFile, nil)
			return err
		}).WantSynced(boltfile.MapsFile, ".")
		defer boltfile.Close(db)

		fsynctest.Record(t, dir, func() error { return commitMebibytes(db, 2) }).WantSynced(boltfile.MapsFile)
	})
}
