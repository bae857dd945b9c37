package value_test

import (
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/statemachine"
)

type wallet struct {
	Balance  int
	Parent   *wallet
	Payments []struct {
		At    time.Time
		Notes []string
	}
}

type recursiveList []recursiveList

type wallets struct {
	First      *wallet
	List, Copy []wallet
	ByID       map[int]*wallet
	ByNumber   map[int]*wallet
	Table      statemachine.Map[int, *wallet]
	Markers    []*struct{}
	Due        []time.Time
	Nested     recursiveList
	Opens      struct{ time.Time }
	Immutable  []*wallet `snapshot:"unchecked"`
}

func TestLosses(t *testing.T) {
	t.Parallel()
	london, err := time.LoadLocation("Europe/London")
	if err != nil {
		t.Fatal(err)
	}
	due := func(zone *time.Location) func(*wallets) {
		return func(s *wallets) { s.Due = []time.Time{{}, time.Date(2027, 1, 1, 0, 0, 0, 0, zone)} }
	}
	fill := func(s *wallets, count int, second func(*wallet) *wallet) {
		s.ByID, s.ByNumber = map[int]*wallet{}, map[int]*wallet{}
		for i := range count {
			s.ByID[i] = new(wallet)
			s.ByNumber[i] = second(s.ByID[i])
		}
	}
	same, clone := func(w *wallet) *wallet { return w }, func(w *wallet) *wallet { return new(*w) }

	for name, test := range map[string]struct {
		change func(*wallets)
		want   string
	}{
		"two maps":             {func(s *wallets) { fill(s, 1, same) }, "wallets.ByNumber shares a value of type value_test.wallet"},
		"two sampled maps":     {func(s *wallets) { fill(s, 2000, same) }, "wallets.ByNumber shares"}, // the samples overlap
		"one map twice":        {func(s *wallets) { fill(s, 0, same); s.ByNumber = s.ByID }, "of type map[int]"},
		"a Map":                {func(s *wallets) { s.Table.Set(1, s.First) }, "wallets.Table shares"},
		"pointer before slice": {func(s *wallets) { s.First = &s.List[1] }, "wallets.List shares"},
		"pointer after slice":  {func(s *wallets) { s.ByID = map[int]*wallet{1: &s.List[1]} }, "wallets.ByID shares"},
		"cycle":                {func(s *wallets) { s.First.Parent = &wallet{Parent: s.First} }, "wallet.Parent closes a cycle"},
		"fixed zone":           {due(time.FixedZone("CET", 3600)), "wallets.Due has a time.Time with a time zone"},
		"zone without offset":  {due(london), "time zone"},
		"embedded time":        {func(s *wallets) { s.Opens.Time = time.Date(2027, 1, 1, 0, 0, 0, 0, london) }, "wallets.Opens has"},
		"the tag is named":     {func(s *wallets) { fill(s, 1, same) }, "`snapshot:\"unchecked\"`"},
		"deep in many rows": {func(s *wallets) {
			fill(s, 20_000, func(w *wallet) *wallet {
				w.Payments = slices.Grow(w.Payments, 1)[:1]
				w.Payments[0].At = time.Unix(0, 0).In(london)
				return nil
			})
		}, ".At has a time.Time"},

		"UTC":             {due(time.UTC), ""},
		"embedded offset": {func(s *wallets) { s.Opens.Time = time.Unix(0, 0).In(time.FixedZone("", 3600)) }, ""}, // it is preserved
		"equal copies":    {func(s *wallets) { fill(s, 100_000, clone) }, ""},
		"shared slice":    {func(s *wallets) { s.Copy = s.List }, ""},
		"cycle of slices": {func(s *wallets) { s.Nested = recursiveList{nil}; s.Nested[0] = s.Nested }, ""},
		"empty values":    {func(s *wallets) { s.Markers = []*struct{}{{}, {}} }, ""},
		"tagged":          {func(s *wallets) { s.Immutable = []*wallet{s.First, s.First} }, ""},
	} {
		state := &wallets{First: new(wallet), List: make([]wallet, 2)}
		test.change(state)
		codec, err := value.Of(reflect.TypeFor[wallets]())
		if err != nil {
			t.Fatal(err)
		}

		losses, work := codec.Losses(reflect.ValueOf(state).Elem(), false)
		if len(losses) != min(1, len(test.want)) || !strings.Contains(strings.Join(losses, ""), test.want) {
			t.Errorf("%s: got %q, want %q", name, losses, test.want)
		}
		if work == 0 || work > 1<<15 {
			t.Errorf("%s: read %d values, want 1 to 32,768", name, work)
		}
	}
}

// Commands wait for the check, so it must not allocate for elements that nothing can point to, or for empty maps.
func TestLossesAllocateLittle(t *testing.T) {
	type sketch struct{ Registers [1 << 14]uint8 }
	type state struct {
		Window []time.Time
		ByPage []map[string]sketch
	}
	s := state{Window: make([]time.Time, 40_000)}
	for range 1000 {
		s.ByPage = append(s.ByPage, map[string]sketch{})
	}
	codec, err := value.Of(reflect.TypeFor[state]())
	if err != nil {
		t.Fatal(err)
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	codec.Losses(reflect.ValueOf(&s).Elem(), false)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 512<<10 {
		t.Errorf("the check allocated %d KiB, want at most 512", allocated>>10)
	}
}

func TestUncheckedTagKeepsTheStoredType(t *testing.T) {
	t.Parallel()
	type state struct{ Plan *wallet }
	before, _ := value.Of(reflect.TypeFor[state]())
	{
		type state struct {
			Plan *wallet `snapshot:"unchecked"`
		}
		after, _ := value.Of(reflect.TypeFor[state]())
		if !reflect.DeepEqual(before.Layout(), after.Layout()) || value.Form(before.Go()) != value.Form(after.Go()) {
			t.Errorf("the tag changed %v to %v", before.Layout(), after.Layout())
		}
	}
}
