package manual_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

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

func TestCreateGroupKeepsAnImportedStore(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), waittest.Max)
		defer cancel()
		ok := func(errs ...error) {
			t.Helper()
			if err := errors.Join(errs...); err != nil {
				t.Fatal(err)
			}
		}
		newMachine := func(uint64) (statemachine.Machine, error) {
			return statemachine.NewMachine(newLedger, applyLedger, queryLedger)
		}

		machine, err := newMachine(2)
		ok(err)
		store := machine.(statemachine.Durable)
		_, err = store.Open(t.TempDir())
		ok(err)
		var saved bytes.Buffer
		ok(machine.Restore(bytes.NewReader(binary.BigEndian.AppendUint64(nil, 7))), backup.Import(&saved, 100, machine, machine), store.Close())

		self, file := node.Member{ID: 1, Address: nettest.Address(t)}, filepath.Join(t.TempDir(), "backup")
		o := node.Options{ClusterID: "ledger", ID: 1, Dir: t.TempDir(), Members: []node.Member{self}, SegmentBytes: 128 << 10,
			Machines: newMachine, PeerDial: nettest.Network(t).Dial}
		ok(os.WriteFile(file, saved.Bytes(), 0o600), backup.Restore(ctx, o, file))

		for _, want := range []uint64{8, 9} {
			o.PeerListener = nettest.ListenAt(t, self.Address)
			n, err := node.Open(o)
			ok(err)
			first, err := startLedger(n)
			ok(err)
			ok(first.WaitReady(ctx))
			if want == 8 { // after the restart, the catalog starts the group
				ok(n.CreateGroup(ctx, 2))
			}
			for n.Group(2) == nil {
				ok(ctx.Err())
				time.Sleep(time.Millisecond)
			}

			ok(n.Group(2).WaitReady(ctx))
			if got, err := writeLedger(ctx, n.Group(2), nil); err != nil || binary.BigEndian.Uint64(got) != want {
				t.Errorf("got %v, %v; want %d", got, err, want)
			}
			ok(n.Close())
		}
	})
}
