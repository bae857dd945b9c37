package statemachine_test

import (
	"io"
	"strings"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

// mixedReceivers has a write and a read with each kind of receiver.
type mixedReceivers struct{ N int }

func (s *mixedReceivers) add(_ statemachine.Meta, n int) (int, error) {
	s.N = s.sum(n) // the function may start with the inlined code of a value method
	return s.N, nil
}

func (s mixedReceivers) sum(n int) int                                     { return s.N + n }
func (s mixedReceivers) addToCopy(_ statemachine.Meta, n int) (int, error) { return s.sum(n), nil }
func (s mixedReceivers) upgradeCopy(statemachine.Meta) error               { return nil }
func (s mixedReceivers) get(int) (int, error)                              { return s.N, nil }
func (s mixedReceivers) Apply(_ statemachine.Meta, n int) (int, error)     { return s.sum(n), nil }

func (s *mixedReceivers) addTo(state *mixedReceivers, m statemachine.Meta, n int) (int, error) {
	return state.add(m, n+s.N)
}

type genericReceivers[V any] struct{ Last V }

func (s *genericReceivers[V]) set(_ statemachine.Meta, v V) (V, error)      { s.Last = v; return v, nil }
func (s genericReceivers[V]) setInCopy(_ statemachine.Meta, _ V) (V, error) { return s.Last, nil }

// PointerMethods is exported, so that a state can embed it.
type PointerMethods struct{ N int }

func (s *PointerMethods) Apply(statemachine.Meta, int) (int, error) { return 0, nil }
func (s PointerMethods) Snapshot(io.Writer) error                   { return nil }
func (s *PointerMethods) Restore(io.Reader) error                   { return nil }

type (
	promotedMethods struct{ *PointerMethods }
	restoredCopy    struct{ *PointerMethods }
	appliedCopy     struct{ *PointerMethods }
	mapReceiver     map[int]int
	emptyReceiver   struct{}
)

func (restoredCopy) Restore(io.Reader) error                    { return nil }
func (appliedCopy) Apply(statemachine.Meta, int) (int, error)   { return 0, nil }
func (mapReceiver) Apply(statemachine.Meta, int) (int, error)   { return 0, nil }
func (emptyReceiver) Apply(statemachine.Meta, int) (int, error) { return 0, nil }

// These states embed types from which only some methods can be promoted.
type (
	NoMethods    struct{ N int }
	embedsPlain  struct{ NoMethods }
	embedsMap    struct{ statemachine.Map[int, int] }
	HiddenMethod struct{ N int }
	embedsHidden struct{ HiddenMethod }
)

func (embedsPlain) Add(statemachine.Meta, int) (int, error)   { return 0, nil }
func (embedsMap) add(statemachine.Meta, int) (int, error)     { return 0, nil }
func (*HiddenMethod) add(statemachine.Meta, int) (int, error) { return 0, nil }

// onlyMaps shares its data with its copies, and mapAndCount does not.
type (
	onlyMaps     struct{ Inner struct{ Votes map[int]int } }
	restoredMaps struct{ Votes map[int]int }
	mapAndCount  struct {
		Votes map[int]int
		Count int
	}
)

func (onlyMaps) Apply(statemachine.Meta, int) (int, error)     { return 0, nil }
func (mapAndCount) Apply(statemachine.Meta, int) (int, error)  { return 0, nil }
func (restoredMaps) Apply(statemachine.Meta, int) (int, error) { return 0, nil }
func (restoredMaps) Snapshot(io.Writer) error                  { return nil }
func (restoredMaps) Restore(io.Reader) error                   { return nil }

func declarationError[S any](declarations ...statemachine.On[*S]) error {
	_, err := statemachine.NewMachine(func() *S { return new(S) }, declarations...)
	return err
}

func methodsError[M statemachine.Applier[int, int]](machine M) error {
	newMachine := func() M { return machine }
	apply, query := statemachine.Methods(newMachine)
	_, err := statemachine.NewMachine(newMachine, apply, query)
	return err
}

func TestMethodsThatChangeACopyAreRejected(t *testing.T) {
	add := statemachine.Write("add", (*mixedReceivers).add)
	for _, test := range []struct {
		method string
		err    error
	}{
		{"addToCopy", declarationError(statemachine.Write("add", (*mixedReceivers).addToCopy))},
		{"upgradeCopy", declarationError(add, statemachine.Upgrade(2, (*mixedReceivers).upgradeCopy))},
		{"setInCopy", declarationError(statemachine.Write("set", (*genericReceivers[int]).setInCopy))},
		{"Add", declarationError(statemachine.Write("add", (*embedsPlain).Add))},
		{"add", declarationError(statemachine.Write("add", (*embedsMap).add))},
		{"Apply", methodsError(new(mixedReceivers))},
		{"Apply", methodsError(new(appliedCopy))},
		{"Apply", methodsError(new(onlyMaps))},
		{"Apply", methodsError(&mapAndCount{Votes: map[int]int{}})},
		{"Restore", methodsError(&restoredMaps{map[int]int{}})},
		{"Restore", methodsError(new(restoredCopy))},
		{"Restore", methodsError(restoredCopy{})},
	} {
		if test.err == nil || !strings.Contains(test.err.Error(), "the method "+test.method+" of") {
			t.Errorf("got %v, want an error for the value receiver of %s", test.err, test.method)
		}
	}
}

func TestHarmlessValueReceiversAreAccepted(t *testing.T) {
	add := statemachine.Write("add", (*mixedReceivers).add)
	for name, err := range map[string]error{
		"a read, and an unused Apply": declarationError(add, statemachine.Read("get", (*mixedReceivers).get)),
		"a method value":              declarationError(statemachine.Write("add", new(mixedReceivers).addTo)),
		"a generic state":             declarationError(statemachine.Write("set", (*genericReceivers[int]).set)),
		"a promoted write":            declarationError(statemachine.Write("add", (*promotedMethods).Apply)),
		"promoted and unexported":     declarationError(statemachine.Write("add", (*embedsHidden).add)),
		"Snapshot":                    methodsError(new(PointerMethods)),
		"promoted to a pointer":       methodsError(new(promotedMethods)),
		"promoted to a value":         methodsError(promotedMethods{}),
		"a map":                       methodsError(new(mapReceiver)),
		"only Go maps":                methodsError(&onlyMaps{restoredMaps{map[int]int{}}}),
		"no fields":                   methodsError(new(emptyReceiver)),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
