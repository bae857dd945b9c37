package statemachine_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/statemachine"
)

// alwaysDue is a state whose Wake is due at every command.
type alwaysDue struct{ Wakes int }

func newAlwaysDue() *alwaysDue              { return new(alwaysDue) }
func (*alwaysDue) NextWake() time.Time      { return time.Unix(1, 0) }
func (s *alwaysDue) Wake(statemachine.Meta) { s.Wakes++ }

func TestInvalidVersionDeclarations(t *testing.T) {
	upgrade, oldest := statemachine.Upgrade[*alwaysDue], statemachine.Oldest[*alwaysDue]
	for want, declared := range map[string][]statemachine.On[*alwaysDue]{
		"invalid Upgrade(1)":               {upgrade(1, nil)},
		"invalid Oldest(1001)":             {oldest(1001)},
		"version 3 is missing":             {oldest(2), upgrade(4, nil)},
		"version 2 is declared twice":      {upgrade(2, nil), upgrade(2, nil)},
		"oldest version is declared twice": {oldest(2), oldest(3)},
	} {
		if _, err := statemachine.NewMachine(newAlwaysDue, declared...); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestUpgradeRunsBeforeWakeAndItsErrorIsFatal(t *testing.T) {
	fail := func(s *alwaysDue, _ statemachine.Meta) error { return fmt.Errorf("%d wakes", s.Wakes) }
	m, err := statemachine.NewMachine(newAlwaysDue, statemachine.Upgrade(2, fail))
	if err != nil {
		t.Fatal(err)
	}
	_, err = m.Apply(statemachine.Meta{Index: 7, Time: time.Unix(2, 0), Version: 2}, contract.Upgrade(2))
	const want = `fatal error in the state machine: command "upgrade to version 2", index 7: 0 wakes`
	if got := fmt.Sprint(applyerror.OfError(err, 7)); got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
}
