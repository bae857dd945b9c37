package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/statemachine"
)

type appointment struct {
	Guests   []string
	From, To time.Time
}

// failingCaller fails every request with its error.
type failingCaller struct{ err error }

func (f failingCaller) Call(context.Context, statemachine.Request) ([]byte, error) { return nil, f.err }

func TestRepeatedForIsCheap(t *testing.T) {
	if n := testing.AllocsPerRun(20, func() { client.For[appointment, []appointment](nil) }); n > 2 {
		t.Errorf("For makes %.0f allocations, want at most 2", n)
	}
}

func TestMachinesOfOneTypeKeepTheirCallers(t *testing.T) {
	machines := map[error]*client.Machine[appointment, int]{}
	for _, err := range []error{errors.New("first"), errors.New("second")} {
		machines[err] = client.For[appointment, int](failingCaller{err})
	}

	for want, m := range machines {
		if _, err := m.Apply(t.Context(), appointment{}); !errors.Is(err, want) {
			t.Errorf("Apply = %v, want %v", err, want)
		}
	}
}
