package statemachine_test

import (
	"errors"
	"io"
	"runtime/debug"
	"strconv"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

// nonNegative marshals any number, but does not unmarshal a negative one.
type nonNegative struct{ n int }

func (v nonNegative) MarshalText() ([]byte, error) { return []byte(strconv.Itoa(v.n)), nil }

func (v *nonNegative) UnmarshalText(text []byte) (err error) {
	if v.n, err = strconv.Atoi(string(text)); v.n < 0 {
		return errors.New("negative")
	}
	return err
}

// While a snapshot is open, a command that accesses too much disables concurrent snapshots until the next restart. A snapshot that has
// failed its check is not open.
func TestFailedCheckDoesNotLeaveTheStateFrozen(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection would also close the snapshot, at some later time
	type state struct {
		Blobs statemachine.Map[int, []byte]
		Stock nonNegative
	}
	s := new(state)
	d := newDirect(t, s)
	blob := make([]byte, 1<<20)
	for key := range 33 {
		s.Blobs.Set(key, blob)
	}
	accessAll := func(s *state) {
		for key := range s.Blobs.Len() {
			s.Blobs.At(key)
		}
	}

	s.Stock.n = -1
	if err := d.freeze()(io.Discard); err == nil {
		t.Fatal("the snapshot of an unreadable state succeeded")
	}
	d.apply(accessAll)
	if d.disabled != "" {
		t.Fatalf("a command after the failed snapshot disabled concurrent snapshots: %s", d.disabled)
	}

	s.Stock.n = 0
	write := d.freeze()
	d.apply(accessAll)
	if err := write(io.Discard); err != nil || d.disabled == "" {
		t.Errorf("the same command during a snapshot: got %v and the reason %q, want nil and a reason", err, d.disabled)
	}
}
