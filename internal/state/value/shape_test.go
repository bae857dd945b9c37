package value_test

import (
	"errors"
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/state/value"
)

// A shape determines whether a binary with one version of a type can decode a value of another version.
func TestShapes(t *testing.T) {
	type oldItem struct{ Name string }
	type newItem struct {
		Name  string
		Count int
	}
	type oldArgs struct {
		Items map[string][]oldItem
		Next  *oldArgs
	}
	type newArgs struct {
		Items map[string][]newItem
		Next  *newArgs
		More  int
	}
	shape := typeOf(t, oldArgs{}).Shape()
	if want := "({.[(.)]}*#0;)"; shape != want {
		t.Errorf("shape %s, want %s", shape, want)
	}
	items := func(count int) map[string][]newItem {
		return map[string][]newItem{"a": nil, "b": {{"x", 0}, {"y", count}}}
	}
	for _, test := range []struct {
		args newArgs
		want error
	}{
		{newArgs{}, nil},
		{newArgs{Items: items(0), Next: &newArgs{Items: items(0)}}, nil},
		{newArgs{More: 1}, value.ErrUnknownField},
		{newArgs{Items: items(1)}, value.ErrUnknownField},
		{newArgs{Next: &newArgs{Next: &newArgs{Items: items(1)}}}, value.ErrUnknownField},
	} {
		encoded, err := typeOf(t, test.args).Append(nil, reflect.ValueOf(&test.args).Elem())
		if err != nil {
			t.Fatal(err)
		}
		if err := value.FitsShape(encoded, shape); !errors.Is(err, test.want) {
			t.Errorf("%+v: %v, want %v", test.args, err, test.want)
		}
		var old oldArgs
		isRead := typeOf(t, old).Parse(encoded, reflect.ValueOf(&old).Elem()) == nil
		if isRead != (test.want == nil) {
			t.Errorf("%+v: decodable as the old type = %t", test.args, isRead)
		}
	}
	for _, broken := range []string{"", "(", "#9;", "]", "({", "*"} {
		if err := value.FitsShape([]byte{0x81, 0x01}, broken); err == nil {
			t.Errorf("FitsShape accepted the invalid shape %q", broken)
		}
	}
}

type (
	tree  map[string]tree
	list  []*list
	nodes []struct{ Next nodes }
)

// Most of these recursive types have no struct for a back reference to point to.
func TestShapeOfRecursiveTypes(t *testing.T) {
	for _, test := range []struct {
		v    any
		want string
	}{{tree{}, "."}, {list{}, "."}, {struct{ Trees []tree }{}, "(.)"}, {nodes{}, "[([#0;])]"}} {
		if shape := typeOf(t, test.v).Shape(); shape != test.want {
			t.Errorf("Shape(%T) = %s, want %s", test.v, shape, test.want)
		}
	}
	v := tree{"a": {"b": nil}}
	encoded, err := typeOf(t, v).Append(nil, reflect.ValueOf(&v).Elem())
	if err = errors.Join(err, value.FitsShape(encoded, typeOf(t, v).Shape())); err != nil {
		t.Error(err)
	}
}
