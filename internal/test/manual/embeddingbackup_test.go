package manual_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/node/backup"
	"github.com/connectraft/connect/statemachine"
)

func TestStoreIsImportedBackedUpAndRestored(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), waittest.Max)
		defer cancel()
		ok := func(errs ...error) {
			t.Helper()
			if err := errors.Join(errs...); err != nil {
				t.Fatal(err)
			}
		}

		machine, err := statemachine.NewMachine(newLedger, applyLedger, queryLedger)
		ok(err)
		store := machine.(statemachine.Durable)
		_, err = store.Open(t.TempDir())
		ok(err)
		var saved bytes.Buffer
		ok(machine.Restore(bytes.NewReader(binary.BigEndian.AppendUint64(nil, 7))), backup.Import(&saved, 100, machine), store.Close())

		for _, want := range []uint64{8, 9} {
			self, file := node.Member{ID: 1, Address: nettest.Address(t)}, filepath.Join(t.TempDir(), "backup")
			o := node.Options{ClusterID: "ledger", ID: 1, Dir: t.TempDir(), Members: []node.Member{self}, SegmentBytes: 128 << 10}
			ok(os.WriteFile(file, saved.Bytes(), 0o600), backup.Restore(ctx, o, file))

			n := openVirtual(t, self, o.Members, o.Dir, t.Output())
			group, err := startLedger(n)
			ok(err)
			if got, err := writeLedger(ctx, group, nil); err != nil || binary.BigEndian.Uint64(got) != want {
				t.Fatalf("got %v, %v; want %d", got, err, want)
			}

			saved.Reset()
			_, err = backup.Backup(ctx, n, &saved)
			ok(err, n.Close())
		}
	})
}
