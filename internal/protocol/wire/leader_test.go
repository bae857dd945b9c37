package wire_test

import (
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/protocol/wire"
)

func TestViewFormat(t *testing.T) {
	const head, executing = "\x01\x02\x03\x04\x03a:1", "\x02\x07\xac\x02"
	want := wire.View{Group: 1, Term: 2, Leader: 3, Node: 4, Address: "a:1", Executing: []uint64{7, 300}}
	if got := wire.AppendView(nil, want); string(got) != head+executing {
		t.Errorf("AppendView = %q, want %q", got, head+executing)
	}
	for _, payload := range []string{head + executing, head + executing + "later"} {
		if got, ok := wire.ParseView(&wire.Frame{Payload: []byte(payload)}); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %t, want %+v", payload, got, ok, want)
		}
	}
	if _, ok := wire.ParseView(&wire.Frame{Payload: []byte(head + "\xff\xff\xff\xff\x7f")}); ok {
		t.Error("a count without IDs was accepted")
	}
}
