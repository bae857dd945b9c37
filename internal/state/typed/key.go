package typed

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/state/value"
)

// ErrCrossSlot is returned for a command whose keys are in different slots. Its text is in RESP form.
var ErrCrossSlot = errors.New("CROSSSLOT the keys of the command hash to different slots; not applied, " +
	"give them a common hash tag such as {owner}")

var errNoKey = errors.New("the command declares no key")

type key struct {
	value.Key
	// isUser is set for the field that is tagged connect:"user".
	isUser bool
}

// DeclareKey makes the named fields the keys of a valid declaration. Without fields, the whole argument is the key.
func (d *Declaration) DeclareKey(fields []string) error {
	var keys []key
	if len(fields) == 0 {
		k, err := d.args.WholeKey()
		if err != nil {
			return err
		}
		keys = append(keys, key{Key: k})
	}
	for _, name := range fields {
		k, err := d.args.FieldKey(name)
		if err != nil {
			return err
		}
		keys = append(keys, key{k, d.HasUser() && d.args.Go().FieldByIndex(d.userField).Name == name})
	}
	for _, k := range keys {
		if t := k.Type.Go(); t.PkgPath() == statemachinePath && t.Name() == "Key" {
			return errors.New("a statemachine.Key would scatter its prefix ranges over the shards: pass its first part as a separate field")
		}
	}
	// The order of the names does not affect the slot, so it must not affect KeySignature.
	slices.SortFunc(keys, func(a, b key) int { return a.Position - b.Position })
	d.keys = slices.Compact(keys)
	return nil
}

// HasKey reports whether the command declares at least one key.
func (d *Declaration) HasKey() bool { return len(d.keys) > 0 }

// KeySignature identifies the keys by their positions, counted from 1, so renaming a field does not change it. Examples are "field 1",
// "field 1, field 3" and "the whole argument". It is "" for a command without a key. Clusters store the text, so it must not change.
func (d *Declaration) KeySignature() string {
	var fields []string
	for _, k := range d.keys {
		if k.Position < 0 {
			return "the whole argument"
		}
		fields = append(fields, "field "+strconv.Itoa(k.Position+1))
	}
	return strings.Join(fields, ", ")
}

// Slot returns the hash slot of an encoded command, or ErrCrossSlot if its keys hash to different slots. It does not allocate.
func (d *Declaration) Slot(command []byte) (int, error) { return d.slot(command, nil) }

// SlotAs returns the slot that a command will have after a node has set its user field to user.
func (d *Declaration) SlotAs(command []byte, user string) (int, error) { return d.slot(command, &user) }

func (d *Declaration) slot(command []byte, user *string) (common int, err error) {
	if !d.HasKey() {
		return 0, errNoKey
	}
	_, args, err := Split(command)
	if err != nil {
		return 0, err
	}
	var digits [20]byte // enough for any 64-bit integer
	for i, k := range d.keys {
		text, err := k.Find(args, digits[:0])
		if err != nil {
			return 0, err
		}
		slot := shard.Slot(text)
		if k.isUser && user != nil {
			slot = shard.Slot(*user)
		}
		if i > 0 && slot != common {
			return 0, ErrCrossSlot
		}
		common = slot
	}
	return common, nil
}
