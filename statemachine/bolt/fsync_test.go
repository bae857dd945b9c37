package bolt_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fsynctest"
)

func TestEveryTransactionIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		var m durable
		fsynctest.Record(t, dir, func() (err error) {
			m, _, err = open(t, dir)
			return err
		}).WantSynced("state.db", ".")

		var snapshot []byte
		fsynctest.Record(t, dir, func() error {
			snapshot = fill(t, m, strings.Repeat("x", 1000), 90)
			return nil
		}).WantSynced("state.db")

		// Restore commits after 16 MiB. Without an fsync, a power failure could corrupt the file.
		fsynctest.Record(t, dir, func() error { return m.Restore(bytes.NewReader(snapshot)) }).WantSynced("state.db")
	})
}
