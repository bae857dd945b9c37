package wire_test

import (
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/protocol/wire"
)

func TestViewFormat(t *testing.T) {
	const release06, executing = "\x01\x02\x03\x04\x03a:1", "\x02\x07\xac\x02"
	old := wire.View{Group: 1, Term: 2, Leader: 3, Node: 4, Address: "a:1"}
	current := old
	current.Executing = []uint64{7, 300}
	if got := wire.AppendView(nil, current); string(got) != release06+executing {
		t.Errorf("AppendView = %q, want the release 0.6 encoding followed by the Executing IDs", got)
	}
	for payload, want := range map[string]wire.View{release06: old, release06 + executing: current, release06 + executing + "later": current} {
		if got, ok := wire.ParseView(&wire.Frame{Payload: []byte(payload)}); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %t, want %+v", payload, got, ok, want)
		}
	}
	if _, ok := wire.ParseView(&wire.Frame{Payload: []byte(release06 + "\xff\xff\xff\xff\x7f")}); ok {
		t.Error("a count without IDs was accepted")
	}
}
