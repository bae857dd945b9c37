package adapter_test

import (
	"io"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/statemachine"
)

// inner records the Meta of its last command, and has two optional methods.
type inner struct {
	statemachine.Machine
	meta statemachine.Meta
}

func (m *inner) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	m.meta = meta
	return command, nil
}

func (*inner) Running() string { return "inner" }

func (*inner) Freeze() func(io.Writer) error { return func(io.Writer) error { return nil } }

type wrapper struct{ statemachine.Machine }

func (w wrapper) Unwrap() statemachine.Machine { return w.Machine }

func TestApplyPassesMeta(t *testing.T) {
	m, now := new(inner), time.Unix(5, 0)
	response, err := adapter.New(m).Apply(contract.Meta{Index: 1, Time: now, Version: 2, Group: 3}, []byte("a"))

	want := statemachine.Meta{Index: 1, Time: now, Version: 2, Group: 3}
	if err != nil || string(response) != "a" || m.meta != want {
		t.Errorf("got %q, %v and %+v, want %+v", response, err, m.meta, want)
	}
}

func TestEngineFindsMethodsOfWrappedMachines(t *testing.T) {
	m := adapter.New(wrapper{wrapper{new(inner)}})
	if found := contract.As[contract.RunningReporter](m); found == nil || found.Running() != "inner" {
		t.Errorf("found %v, want the inner machine", found)
	}
	if found := contract.As[contract.Durable](m); found != nil {
		t.Errorf("found %v, but no machine is durable", found)
	}
}

// A wrapper may have its own Snapshot method, which a frozen view of the inner machine would bypass.
func TestOnlyTheOutermostMachineIsFrozen(t *testing.T) {
	for want, m := range map[contract.ViewKind]statemachine.Machine{
		contract.Frozen: new(inner),
		contract.Live:   wrapper{new(inner)},
	} {
		if got := contract.Capture(adapter.New(m), nil).Kind; got != want {
			t.Errorf("%T: got a view of kind %d, want %d", m, got, want)
		}
	}
}
