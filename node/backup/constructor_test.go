package backup_test

import (
	"bytes"
	"io"
	"math/big"
	"net/netip"
	"testing"

	"github.com/connectraft/connect/node/backup"
	"github.com/connectraft/connect/statemachine"
)

// decimalAmount has the layout of the usual decimal types.
type decimalAmount struct{ *big.Int }

// Each of these values has marshal methods and a reference, for which release 0.11 called the constructor again.
func TestImportSavesTheLastConstructedState(t *testing.T) {
	t.Run("decimal", func(t *testing.T) { importFilledState(t, decimalAmount{big.NewInt(5)}) })
	t.Run("big.Int", func(t *testing.T) { importFilledState(t, *big.NewInt(5)) })
	t.Run("netip.Prefix", func(t *testing.T) { importFilledState(t, netip.MustParsePrefix("10.0.0.0/8")) })
}

// importFilledState keeps the result of a constructor that sets one field to initial, fills it, and imports it.
func importFilledState[F any](t *testing.T, initial F) {
	type state struct {
		Field F
		Owner string
	}
	var last *state
	calls := 0
	machine, err := statemachine.NewMachine(func() *state {
		calls++
		last = &state{Field: initial}
		return last
	}, statemachine.Read("owner", func(s *state, _ struct{}) (string, error) { return s.Owner, nil }))
	if err != nil {
		t.Fatal(err)
	}

	const owner = "the imported owner"
	last.Owner = owner
	var file bytes.Buffer
	if err := backup.Import(&file, 1, machine); err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(file.Bytes(), []byte(owner)) {
		t.Error("the backup lacks the data")
	}

	if err := machine.Snapshot(io.Discard); err != nil || calls != 1 {
		t.Errorf("Snapshot returned %v after %d calls of the constructor in all, want nil and 1", err, calls)
	}
}
