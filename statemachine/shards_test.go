package statemachine_test

import (
	"math"
	"net/netip"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

type keyedArgs struct {
	Skipped   map[string][]float64
	Text      string
	Bytes     []byte
	Signed    int64
	Unsigned  uint64
	Address   netip.Addr
	Composite statemachine.Key
}

func keyedWrite() *statemachine.Command[*int, keyedArgs, int] {
	return statemachine.Write("w", func(*int, statemachine.Meta, keyedArgs) (int, error) { return 0, nil })
}

func TestKeysOfEncodedCommands(t *testing.T) {
	command := keyedWrite().Key("Unsigned", "Text", "Bytes", "Signed", "Text")
	d := typed.DeclarationOf(command)
	if got := d.KeySignature(); got != "field 2, field 3, field 4, field 5" {
		t.Errorf("KeySignature = %q, want fields 2 to 5", got)
	}
	for want, args := range map[string]keyedArgs{
		",,0,0": {},
		"\xff,,-9223372036854775808,18446744073709551615": {Text: "\xff", Signed: math.MinInt64, Unsigned: math.MaxUint64},
	} {
		r, _ := command.With(args)
		for i, key := range strings.Split(want, ",") {
			field := []string{"Text", "Bytes", "Signed", "Unsigned"}[i]
			if slot, err := typed.DeclarationOf(keyedWrite().Key(field)).Slot(r.Command); err != nil || slot != shard.Slot(key) {
				t.Errorf("%s has slot %d, %v; want the slot of %q", field, slot, err, key)
			}
		}
		if _, err := d.Slot(r.Command); err != typed.ErrCrossSlot {
			t.Errorf("keys %q: Slot = %v, want ErrCrossSlot", want, err)
		}
	}

	r, _ := command.With(keyedArgs{Skipped: map[string][]float64{"a": {1}}, Text: "a{300}", Bytes: []byte("300"), Signed: 300, Unsigned: 300})
	allocations := testing.AllocsPerRun(100, func() {
		if slot, err := d.Slot(r.Command); err != nil || slot != shard.Slot("300") {
			t.Fatalf("slot %d, %v", slot, err)
		}
	})
	if allocations != 0 {
		t.Errorf("Slot allocates %v times, want 0", allocations)
	}
	for size := range r.Command {
		if _, err := d.Slot(r.Command[:size]); err == nil {
			t.Errorf("Slot succeeded on a command truncated to %d bytes, want an error", size)
		}
	}
}

func TestInvalidKeyDeclarations(t *testing.T) {
	for want, command := range map[string]statemachine.On[*int]{
		`no field "text"`:           keyedWrite().Key("text"),
		"keyedArgs cannot be a key": keyedWrite().Key(),
		"Addr cannot be a key":      keyedWrite().Key("Address"),
		"prefix ranges":             keyedWrite().Key("Composite"),
		"only one call":             keyedWrite().Key("Text").Key("Bytes"),
		"needs a Key":               keyedWrite().AllShards(),
	} {
		if _, err := statemachine.NewCommands(command); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
