package typed_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/typed"
)

type Signed struct {
	User string `connect:"user"`
}

type marshaled Signed

func (marshaled) MarshalText() ([]byte, error) { return nil, nil }
func (*marshaled) UnmarshalText([]byte) error  { return nil }

func TestMisplacedUserTag(t *testing.T) {
	type misspelled struct {
		User string `connect:"usr"`
	}
	type number struct {
		User int `connect:"user"`
	}
	type notBytes struct {
		From string `connect:"base64"`
	}
	type cursor struct {
		From []byte `connect:"base64"`
	}
	type oneRole struct {
		Role string `connect:"roles"`
	}
	type twice struct {
		From, To string `connect:"user"`
	}
	for _, c := range []struct {
		args any
		want string
	}{
		{oneRole{}, "[]string field"},
		{misspelled{}, "unknown tag"}, {number{}, "string field"}, {twice{}, "only one field"}, {notBytes{}, "[]byte field"},
		{struct{ Signed }{}, "direct field"}, {[]*Signed{}, "direct field"}, {map[Signed]int{}, "direct field"}, {marshaled{}, "direct field"},
	} {
		err := typed.Declare("post", false, reflect.TypeOf(c.args), reflect.TypeFor[int]()).Err
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%T: got %v, want %q", c.args, err, c.want)
		}
	}
	for _, args := range []any{cursor{}, []cursor{}} {
		if err := typed.Declare("list", true, reflect.TypeOf(args), reflect.TypeFor[int]()).Err; err != nil {
			t.Errorf("%T: %v", args, err)
		}
	}
	if err := typed.Declare("post", false, reflect.TypeFor[Signed](), reflect.TypeFor[[]Signed]()).Err; err != nil {
		t.Errorf("Declare with the argument type in the response: %v", err)
	}
}
