package typed_test

import (
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/state/typed"
)

// color has names for only two values. A newer binary may send a third one.
type color int

func (c color) MarshalBinary() ([]byte, error)    { return []byte{byte(c)}, nil }
func (c *color) UnmarshalBinary(src []byte) error { *c = color(src[0]); return nil }
func (c color) MarshalText() ([]byte, error)      { return []byte([]string{"red", "blue"}[c]), nil }
func (c *color) UnmarshalText([]byte) error       { return nil }

// Formatting a value that only a newer binary defines returns an error instead of panicking.
func TestUnformattableResponse(t *testing.T) {
	d, green := typed.Declare("color", true, reflect.TypeFor[struct{}](), reflect.TypeFor[color]()), color(2)
	response, err := d.AppendResponse(nil, reflect.ValueOf(&green).Elem(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if tree, _, err := d.Tree(response); err == nil {
		t.Errorf("Tree = %v, want an error", tree)
	}
}
