//go:build linux

package bolt

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
)

type closedWriter struct{}

func (closedWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// After a failed write, for example while the node closes, the rest of a large state is not read. Here reading the last
// page would panic.
func TestWriteStateStopsAfterWriteError(t *testing.T) {
	const pageBytes = 4096
	path := filepath.Join(t.TempDir(), boltfile.BucketsFile)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: pageBytes})
	if err != nil {
		t.Fatal(err)
	}
	last := bytes.Repeat([]byte("last"), 250)
	err = db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("b"))
		for i := 0; i < 2000 && err == nil; i++ {
			err = b.Put(fmt.Appendf(nil, "%08d", i), make([]byte, 1000))
		}
		return errors.Join(err, b.Put([]byte("last"), last))
	})
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err == nil {
		at := bytes.Index(data, last) / pageBytes * pageBytes
		clear(data[at : at+pageBytes])
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	err = db.View(func(tx *bbolt.Tx) error { return writeState(tx, closedWriter{}) })
	if !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("writeState = %v, want io.ErrClosedPipe", err)
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}
