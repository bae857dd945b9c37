package statemachine_test

import (
	"bytes"
	"io"
	"runtime"
	"testing"
	"weak"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/statemachine"
)

type blobState struct {
	Items statemachine.Map[int, *[1024]byte]
}

// collectingReader runs a check, after a garbage collection, before each read.
type collectingReader struct {
	io.Reader
	check func()
}

func (r collectingReader) Read(p []byte) (int, error) {
	runtime.GC()
	r.check()
	return r.Reader.Read(p)
}

// A follower that installs a snapshot must not need memory for two states, even after it has frozen the old one.
func TestRestoreReleasesOldState(t *testing.T) {
	var item weak.Pointer[[1024]byte]
	add := statemachine.Write("add", func(h *blobState, _ statemachine.Meta, _ struct{}) (bool, error) {
		added := new([1024]byte)
		h.Items.Set(1, added)
		item = weak.Make(added)
		return true, nil
	})
	m, err := statemachine.NewMachine(func() *blobState { return new(blobState) }, add)
	if err != nil {
		t.Fatal(err)
	}
	request, _ := add.With(struct{}{})
	if _, err := m.Apply(statemachine.Meta{Index: 1}, request.Command); err != nil {
		t.Fatal(err)
	}
	var snapshot bytes.Buffer
	if err := contract.FreezeOf(m)(&snapshot); err != nil {
		t.Fatal(err)
	}
	err = m.Restore(collectingReader{&snapshot, func() {
		if item.Value() != nil {
			t.Error("the old state is alive while the snapshot is read")
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
}
