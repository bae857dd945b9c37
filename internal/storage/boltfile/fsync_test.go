package boltfile_test

import (
	"os"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/storage/boltfile"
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

		file, err := os.Open(db.Path())
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		fsynctest.Record(t, dir, func() error {
			tx, err := db.Begin(true)
			if err != nil {
				return err
			}
			return boltfile.Commit(tx, file)
		}).WantSynced(boltfile.MapsFile)
	})
}
