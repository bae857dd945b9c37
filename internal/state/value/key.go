package value

import (
	"fmt"
	"slices"
	"strconv"
)

// wholeValue is the position of a key that is not a field.
const wholeValue = -1

// Key locates a string, a byte slice or an integer in the encoded values of a type.
type Key struct {
	// Type is the type of the key itself.
	Type *Type
	// Position counts the encoded fields before the key. It is negative if the key is the whole value.
	Position int

	parent *Type
}

// WholeKey returns the key that consists of a whole value.
func (t *Type) WholeKey() (Key, error) {
	return Key{Type: t, Position: wholeValue}, t.checkKeyKind()
}

// FieldKey returns the key that consists of the struct field with the given Go name.
func (t *Type) FieldKey(name string) (Key, error) {
	i := slices.IndexFunc(t.fields, func(f field) bool { return t.goType.Field(f.index).Name == name })
	if i < 0 {
		return Key{}, fmt.Errorf("%v has no field %q", t.goType, name)
	}
	return Key{Type: t.fields[i].Type, Position: i, parent: t}, t.fields[i].checkKeyKind()
}

func (t *Type) checkKeyKind() error {
	switch t.kind {
	case KindString, KindBytes, KindInt, KindUint:
		return nil
	}
	return fmt.Errorf("%v cannot be a key: want a string, a byte slice or an integer, without marshal methods", t.goType)
}

// Find returns the key of an encoded value, without decoding the other fields. An integer is appended to scratch in decimal.
// Any other key aliases src.
func (k Key) Find(src, scratch []byte) ([]byte, error) {
	d := decoder{buffer: src}
	isInteger := k.Type.kind == KindInt || k.Type.kind == KindUint
	if k.Position != wholeValue {
		fields := d.expect(majorArray, k.parent)
		if fields <= uint64(k.Position) { // Append omits trailing zero fields
			if isInteger {
				return append(scratch, '0'), d.err
			}
			return nil, d.err
		}
		for range k.Position {
			d.consume(nil)
		}
	}
	var key []byte
	switch {
	case k.Type.kind == KindInt:
		key = strconv.AppendInt(scratch, d.int(k.Type), 10)
	case k.Type.kind == KindUint:
		key = strconv.AppendUint(scratch, d.expect(majorUint, k.Type), 10)
	case !d.isNull():
		key = d.stringBytes(k.Type)
	}
	return key, d.err
}
