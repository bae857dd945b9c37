package statemachine_test

import (
	"context"
	"strings"
	"testing"

	sm "github.com/connectraft/connect/statemachine"
)

type (
	validatedState struct{ Expiry sm.Timers[contextName] }

	// These types are exported, so that they can be embedded.
	CheckedAmount struct{ Cents int }
	CheckedName   string

	contextName  string
	decidesAlone struct{ Amount CheckedAmount }
	needsState   struct{ Cents int }
	amountTree   struct {
		Children []amountTree
		Amount   *CheckedAmount
	}
)

func (CheckedAmount) Validate() error              { return nil }
func (*CheckedName) Validate() error               { return nil }
func (contextName) Validate(context.Context) error { return nil }
func (decidesAlone) Validate() error               { return nil }
func (needsState) Validate(*validatedState) error  { return nil }

// startWithArguments returns the error of a service that has a write with the arguments A. The key of
// its timer and the response of the write have a method Validate too, which must not matter.
func startWithArguments[A any]() error {
	expiry := func(s *validatedState) *sm.Timers[contextName] { return &s.Expiry }
	_, err := sm.NewMachine(func() *validatedState { return new(validatedState) },
		sm.Write("do", func(*validatedState, sm.Meta, A) ([]CheckedAmount, error) { return nil, nil }),
		sm.Timer("expire", expiry, func(*validatedState, sm.Meta, contextName) {}))
	return err
}

func TestUncalledValidatePreventsStartup(t *testing.T) {
	type ambiguous struct {
		CheckedAmount
		CheckedName
	}
	type paged struct{ sm.Paging }
	type pagedAmounts struct {
		sm.Paging
		Above CheckedAmount
	}
	const amount = "CheckedAmount would never be called, because it is nested"

	for name, test := range map[string]struct {
		err  error
		want string
	}{
		"alternative":    {startWithArguments[struct{ Put *CheckedAmount }](), amount},
		"batch":          {startWithArguments[[]CheckedAmount](), amount},
		"recursive":      {startWithArguments[amountTree](), amount},
		"Map":            {startWithArguments[struct{ All sm.Map[int, CheckedAmount] }](), amount},
		"ambiguous":      {startWithArguments[ambiguous](), amount},
		"next to Paging": {startWithArguments[struct{ Filter pagedAmounts }](), amount},
		"key":            {startWithArguments[map[CheckedName]bool](), "CheckedName would never be called"},
		"context":        {startWithArguments[contextName](), "because it takes a context"},
		"nested context": {startWithArguments[[]contextName](), "contextName would never be called"},

		"own method":      {startWithArguments[decidesAlone](), ""},
		"promoted method": {startWithArguments[struct{ CheckedAmount }](), ""},
		"other signature": {startWithArguments[needsState](), ""},
		"Paging":          {startWithArguments[struct{ Page *sm.Paging }](), ""},
		"embedded Paging": {startWithArguments[struct{ Filter paged }](), ""},
	} {
		switch {
		case test.want == "" && test.err != nil:
			t.Errorf("%s: %v", name, test.err)
		case test.want != "" && (test.err == nil || !strings.Contains(test.err.Error(), test.want)):
			t.Errorf("%s: got %v, want %q", name, test.err, test.want)
		}
	}
}
