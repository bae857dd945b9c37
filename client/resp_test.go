package client_test

import (
	"reflect"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/statemachine"
)

func TestValue(t *testing.T) {
	taken := statemachine.NewError("TAKEN", "too late")
	for _, test := range []struct {
		response string
		want     any
		err      error
	}{
		{":12\r\n", int64(12), nil},
		{":-1\r\n", int64(-1), nil},
		{"+OK\r\n", "OK", nil},
		{"$0\r\n\r\n", "", nil},
		{"$3\r\na\r\n\r\n", "a\r\n", nil},
		{"$-1\r\n", nil, nil},
		{"*-1\r\n", nil, nil},
		{"*0\r\n", []any{}, nil},
		{"*3\r\n:1\r\n*1\r\n$-1\r\n-TAKEN too late\r\n", []any{int64(1), []any{nil}, taken}, nil},
		{"-TAKEN too late\r\n", nil, taken},
	} {
		got, err := client.Result{Answer: []byte(test.response)}.Value()
		if !reflect.DeepEqual(got, test.want) || !reflect.DeepEqual(err, test.err) && test.err != nil ||
			(err == nil) != (test.err == nil) {
			t.Errorf("%q: %v, %v, want %v, %v", test.response, got, err, test.want, test.err)
		}
	}
	for _, broken := range []string{"", ":1", ":1\r\n:2\r\n", "$5\r\nab\r\n", "\x00abc", ":99999999999999999999\r\n"} {
		if got, err := (client.Result{Answer: []byte(broken)}).Value(); err == nil {
			t.Errorf("Value(%q) = %v, want an error", broken, got)
		}
	}
}
