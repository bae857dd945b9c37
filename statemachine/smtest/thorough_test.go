package smtest_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

type (
	shipment struct {
		ID     int
		Kind   int
		Parts  []*parcel
		ByName map[string]parcel
	}
	parcel struct{ Weight float64 }

	terminal struct {
		Counts  [3]int
		Total   float64
		Parcels statemachine.Table[int, *parcel]
		Indexes statemachine.Indexes
	}
)

func newTerminal() *terminal { return new(terminal) }

func drawShipments(ship func(*terminal, shipment)) smtest.Draw {
	write := statemachine.Write("ship", func(d *terminal, _ meta, s shipment) (bool, error) {
		if s.Kind < 0 {
			return false, errNo
		}
		d.Counts[0]++
		ship(d, s)
		return true, nil
	})
	return func(r *rand.Rand) (statemachine.Request, error) {
		return write.With(shipment{1 + r.IntN(1<<30), 1 + r.IntN(2), []*parcel{{1}}, map[string]parcel{"a": {2}}})
	}
}

func TestUnusualCommandsOnlyWarnWithoutThorough(t *testing.T) {
	fulltest.Only(t)
	for name, ship := range map[string]func(*terminal, shipment){
		"unknown constant": func(d *terminal, s shipment) { d.Counts[s.Kind]++ },
		"nil element": func(d *terminal, s shipment) {
			for _, p := range s.Parts {
				d.Total += p.Weight
			}
		},
		"negative nested number": func(d *terminal, s shipment) { d.Counts[int(s.ByName["a"].Weight)]++ },
		"repeat": func(d *terminal, s shipment) {
			key := 1000*s.ID + 10*s.Kind + 2*len(s.Parts) + len(s.ByName) // differs if a field is omitted
			if s.ID > 0 && d.Parcels.At(key) != nil {
				panic("shipped twice")
			}
			_ = d.Parcels.Put(key, new(parcel))
		},
	} {
		wantReport(t, name+", default", "warning: smtest.Thorough", func(t testing.TB) {
			smtest.OneProcess(t)
			smtest.Check(t, newTerminal, drawShipments(ship))
		})
		wantReport(t, name, "panic", func(t testing.TB) {
			smtest.Thorough(t)
			smtest.Check(t, newTerminal, drawShipments(ship))
		})
	}
}

var byWeight = statemachine.Index("weight", func(d *terminal) *statemachine.Table[int, *parcel] { return &d.Parcels },
	func(p *parcel) statemachine.Key { return statemachine.NewKey(int(p.Weight)) })

func TestInvariantsAndIndexesAreChecked(t *testing.T) {
	wantReport(t, "invariant", "an invariant does not hold: too heavy", func(t testing.TB) {
		smtest.Invariant(t, func(d *terminal) error {
			if d.Total > 10 {
				return errors.New("too heavy")
			}
			return nil
		})
		smtest.Check(t, newTerminal, drawShipments(func(d *terminal, _ shipment) { d.Total++ }))
	})
	wantReport(t, "change in place", "call Put after changing a row", func(t testing.TB) {
		smtest.Declare(t, byWeight)
		smtest.Check(t, newTerminal, drawShipments(func(d *terminal, s shipment) {
			if p, ok := d.Parcels.Get(s.Kind); ok {
				p.Weight++
			} else {
				_ = d.Parcels.Put(s.Kind, new(parcel))
			}
		}))
	})
}

func TestChangeToAnElementAfterDeleteFuncIsReported(t *testing.T) {
	ship := statemachine.Write("ship", func(d *terminal, _ meta, id int) (bool, error) {
		var removed *parcel
		d.Parcels.DeleteFunc(func(_ int, p *parcel) bool {
			removed = p
			return true
		})
		if removed == nil {
			return true, d.Parcels.Put(id, new(parcel))
		}
		removed.Weight++
		return false, errNo
	})
	wantReport(t, "atomic", "warning: changes the state and then returns the error", func(t testing.TB) {
		smtest.Declare(t, statemachine.Atomic[*terminal]())
		smtest.Check(t, newTerminal, func(r *rand.Rand) (statemachine.Request, error) { return ship.With(r.IntN(9)) })
	})
}

func TestNewStateHasTheNewestVersion(t *testing.T) {
	d, meta := smtest.NewState(t, newTerminal, byWeight, statemachine.Upgrade[*terminal](2, nil))
	_ = d.Parcels.Put(1, &parcel{7})
	if _, found, err := byWeight.Get(d, statemachine.NewKey(7)); meta.Version != 2 || !found || err != nil {
		t.Errorf("got version %d, found %t, error %v; want 2, true, nil", meta.Version, found, err)
	}
}

// wantEchoHistory runs History for a service that ignores its state.
func wantEchoHistory[S any](t *testing.T, rules []statemachine.On[*S], texts ...string) {
	t.Helper()
	echo := statemachine.Write("echo", func(_ *S, _ meta, n int) (int, error) { return n, nil })
	draw := func(r *rand.Rand) (statemachine.Request, error) { return echo.With(r.IntN(9)) }
	wantHistory(t, server.Typed(func() *S { return new(S) }, append(rules, echo)...), draw, texts...)
}

func TestHistoryComparesTheStateType(t *testing.T) {
	type original struct{ Count, Sum int }
	t.Chdir(t.TempDir())
	wantEchoHistory[original](t, nil, "Commit the file")
	if err := os.Remove("testdata/" + t.Name() + "/types.json"); err != nil {
		t.Fatal(err)
	}
	wantEchoHistory[original](t, nil) // as with the history of an earlier release
	wantEchoHistory[struct{ Count, Note, Sum int }](t, nil, "Sum was field 2 and is now field 3")
	wantEchoHistory[struct{ Sum, Count int }](t, nil, "Count was field 1")
	wantEchoHistory[struct{ Count, Sum string }](t, nil, "was int and is now string")
	wantEchoHistory(t, []statemachine.On[*original]{statemachine.Atomic[*original]()}, "declares [atomic writes]")
	wantEchoHistory[struct{ Count, Sum, Last int }](t, nil)
	wantEchoHistory[struct{ Count, Sum, Note, Last int }](t, nil, "Last was field 3")
}

func TestDiskDifferenceVariants(t *testing.T) {
	type state struct {
		Lists statemachine.Map[int, []int]
		Times statemachine.Map[int, time.Time]
	}
	// Each response depends on the previous command alone, and a restore is unlikely to follow the first one.
	for name, write := range map[string]func(*state, meta) string{
		"shared slice": func(s *state, _ meta) string {
			if s.Lists.Len() == 0 {
				s.Lists.Set(0, []int{0})
				s.Lists.Set(1, s.Lists.At(0))
				return ""
			}
			s.Lists.At(0)[0]++
			s.Lists.Set(1, []int{s.Lists.At(1)[0]})
			return fmt.Sprint(s.Lists.At(1))
		},
		"time zone": func(s *state, m meta) string {
			before := s.Times.At(0)
			if s.Times.Len() == 0 {
				m.Time = m.Time.Local() // named zones are preserved
			}
			s.Times.Set(0, m.Time)
			return before.Location().String()
		},
	} {
		command := statemachine.Write("do", func(s *state, m meta, _ bool) (string, error) { return write(s, m), nil })
		wantReport(t, name, "warning: disk storage", func(t testing.TB) {
			smtest.OneProcess(t)
			smtest.Check(t, func() *state { return new(state) }, func(*rand.Rand) (statemachine.Request, error) { return command.With(true) })
		})
	}
}
