package value_test

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// rowsOf returns the row checksums of the state that v points to.
func rowsOf(t testing.TB, v any, seed uint64) value.Digest {
	t.Helper()
	state := reflect.ValueOf(v).Elem()
	of, err := value.Of(state.Type())
	if err != nil {
		t.Fatal(err)
	}
	d := of.Rows(state, seed, value.RowsWorkMax, false)
	if len(d.Rows) == 0 {
		t.Fatalf("a %T has no row checksums", v)
	}
	return d
}

// differingRows returns the fields in which two states have a different row, for the first of some seeds that finds any.
func differingRows(t testing.TB, a, b any, seeds uint64) (fields []string) {
	t.Helper()
	for seed := uint64(1); seed <= seeds && fields == nil; seed++ {
		x, y := rowsOf(t, a, seed), rowsOf(t, b, seed)
		for i := range min(len(x.Rows), len(y.Rows)) {
			if value.RowsDiffer(x.Rows[i], y.Rows[i]) {
				fields = append(fields, x.Fields[i])
			}
		}
	}
	return fields
}

type withRows[T any] struct {
	Small map[int]int
	Rows  T
	Also  []int
}

func stateWith[T any](rows T) any {
	return &withRows[T]{Small: map[int]int{1: 1}, Rows: rows, Also: []int{1}}
}

// Two minutes have at least eleven windows, and each has its own seed.
func TestRowsFindOnePercentOfWrongRows(t *testing.T) {
	const count, seeds = 100_000, 11
	nested := func(size int) func(func(int) int) any {
		return func(elem func(int) int) any {
			var m statemachine.Map[int, map[int]int]
			for i := range count {
				if i%size == 0 {
					m.Set(i/size, make(map[int]int, size))
				}
				m.At(i / size)[i] = elem(i)
			}
			return stateWith(m)
		}
	}
	for name, build := range map[string]func(elem func(int) int) any{
		"Go map": func(elem func(int) int) any {
			m := make(map[string]int, count)
			for i := range count {
				m[strconv.Itoa(i)] = elem(i)
			}
			return stateWith(m)
		},
		"slice behind a pointer": func(elem func(int) int) any {
			s := &struct{ List []int }{}
			for i := range count {
				s.List = append(s.List, elem(i))
			}
			return stateWith(s)
		},
		"Map": func(elem func(int) int) any {
			var m statemachine.Map[int, int]
			for i := range count {
				m.Set(i, elem(i))
			}
			return stateWith(m)
		},
		"Map of small Go maps": nested(100),
		"Map of large Go maps": nested(10_000),
	} {
		correct := build(func(i int) int { return i })
		for pattern, isWrong := range map[string]func(int) bool{
			"scattered":   func(i int) bool { return i%100 == 37 },
			"consecutive": func(i int) bool { return i/1000 == 37 },
		} {
			wrong := build(func(i int) int {
				if isWrong(i) {
					return -i
				}
				return i
			})
			if got := differingRows(t, correct, wrong, seeds); !slices.Equal(got, []string{"rows"}) {
				t.Errorf("%s with %s wrong rows: the fields %q differ, want rows", name, pattern, got)
			}
		}
	}
}

func TestRowsIgnoreRepresentation(t *testing.T) {
	now := time.Now()
	a, b := &digested{Plain: map[string][]string{}}, &digested{Plain: map[string][]string{}, List: []int{}}
	shared := &digested{When: now, Floats: [2]float64{math.NaN(), 0}, Address: net.IPv4(1, 2, 3, 4)}
	const count = 3000
	for i := range count {
		a.Sorted.Set(i, shared)
		b.Sorted.Set(count-1-i, &digested{When: now.Round(0).In(time.FixedZone("", 3600)), Address: shared.Address.To4(),
			Floats: [2]float64{math.Float64frombits(0xfff8 << 48), math.Copysign(0, -1)}, List: []int{}, Bytes: []byte{},
			Plain: map[string][]string{}, Unstable: unstable{i}})
		a.Plain[strconv.Itoa(i)], b.Plain[strconv.Itoa(count-1-i)] = nil, []string{}
	}

	of, _ := value.Of(reflect.TypeFor[digested]())
	var snapshot bytes.Buffer
	restored := new(digested)
	if err := of.Write(&snapshot, reflect.ValueOf(b).Elem()); err != nil {
		t.Fatal(err)
	}
	if err := of.Read(&snapshot, reflect.ValueOf(restored).Elem()); err != nil {
		t.Fatal(err)
	}
	for _, other := range []*digested{b, restored} {
		if fields := differingRows(t, a, other, 5); fields != nil {
			t.Errorf("equal states have different rows in %q", fields)
		}
	}

	shared.ID[0] = 1
	if fields := differingRows(t, a, restored, 1); !slices.Equal(fields, []string{"sorted"}) {
		t.Errorf("after a change, the fields %q differ, want sorted", fields)
	}
}

// shade is an enum whose marshaler gives all values the same text.
type shade int

func (shade) MarshalText() ([]byte, error) { return []byte("gray"), nil }
func (*shade) UnmarshalText([]byte) error  { return nil }

func mapWith[K comparable, V any](key func(int) K, elem V) map[K]V {
	m := map[K]V{}
	for i := range 200 {
		m[key(i)] = elem
	}
	return m
}

func TestRowsOfDifferentTypes(t *testing.T) {
	type (
		pair    struct{ A, B int }
		renamed struct{ A, B int }
		swapped struct{ B, A int }
		longer  struct{ A, B, C int }
		shaded  struct {
			Shade shade
			N     int
		}
	)
	number := func(i int) int { return i }
	uuid := func(i int) digestedID { return digestedID{byte(i)} }
	address := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}) }
	var sorted statemachine.Map[int, int]
	var table statemachine.Table[int, int]
	var byShade, byRenumberedShade statemachine.Map[shade, int]
	for i := range 200 {
		sorted.Set(i, 1)
		_ = table.Put(i, 2)
		byShade.Set(shade(i), i)
		byRenumberedShade.Set(shade(-i), i)
	}

	for _, test := range []struct {
		name        string
		a, b        any
		wantsReport bool
	}{
		{"appended field", &struct{ A int }{1}, &pair{A: 2}, true},
		{"inserted field", &struct{ B int }{1}, &pair{B: 1}, false},
		{"reused name", &pair{1, 2}, &struct{ Old, B, A int }{1, 2, 0}, false},
		{"renamed type", stateWith(mapWith(number, pair{1, 2})), stateWith(mapWith(number, renamed{1, 3})), true},
		{"reordered row", stateWith(mapWith(number, pair{1, 2})), stateWith(mapWith(number, swapped{2, 1})), false},
		{"longer row", stateWith(mapWith(number, pair{1, 2})), stateWith(mapWith(number, longer{1, 2, 0})), false},
		{"Go map to Map", stateWith(mapWith(number, 1)), stateWith(sorted), false},
		{"Map to Table", stateWith(sorted), stateWith(table), true},
		{"renumbered enum", stateWith(mapWith(number, shaded{1, 1})), stateWith(mapWith(number, shaded{2, 1})), false},
		{"next to an enum", stateWith(mapWith(number, shaded{1, 1})), stateWith(mapWith(number, shaded{1, 2})), true},
		{"renumbered keys", stateWith(byShade), stateWith(byRenumberedShade), false},
		{"UUID keys", stateWith(mapWith(uuid, 1)), stateWith(mapWith(uuid, 2)), true},
		{"keys with a composite marshaler", stateWith(mapWith(address, 1)), stateWith(mapWith(address, 2)), false},
		{"no struct", new(mapWith(number, 1)), new(mapWith(number, 2)), true},
	} {
		if fields := differingRows(t, test.a, test.b, 3); (fields != nil) != test.wantsReport {
			t.Errorf("%s: the fields %q differ", test.name, fields)
		}
	}
}

// A digest hashes a string with a CRC, which is too weak to identify a key.
func TestRowsDistinguishKeysWithTheSameCRC(t *testing.T) {
	var a, b string
	random, seen := rand.New(rand.NewPCG(1, 1)), map[uint64]string{}
	for a == "" {
		b = fmt.Sprintf("%016x", random.Uint64())
		sum := value.BytesSum([]byte(b))
		a, seen[sum] = seen[sum], b
	}
	var m statemachine.Map[string, int]
	m.Set(a, 1)
	m.Set(b, 2)
	if fields := differingRows(t, &m, &m, 10); fields != nil {
		t.Errorf("the keys %s and %s are confused", a, b)
	}
}

func TestRowsAreBounded(t *testing.T) {
	d := &digested{List: make([]int, 1<<20), Text: strings.Repeat("x", 1<<24), Plain: map[string][]string{}}
	d.Next = d // a cycle
	long := make([]string, 1000)
	for i := range 50_000 {
		d.Sorted.Set(i, d)
		d.Plain[strconv.Itoa(i)] = long
	}
	rows := rowsOf(t, d, 1)
	if size := len(slices.Concat(rows.Rows...)); rows.Work > 70_000 || size > rows.Work/value.WorkPerRowByte {
		t.Errorf("%d bytes and a work of %d", size, rows.Work)
	}
}

// The work may come from the network. The fields of the state are compared however small it is.
func TestRowsFollowTheRequestedWork(t *testing.T) {
	type state struct {
		List   []int
		Plain  map[int]int
		Billed int
	}
	a := &state{make([]int, 10_000), mapWith(func(i int) int { return i }, 1), 1}
	full := rowsOf(t, &state{a.List, a.Plain, 2}, 1)
	of, _ := value.Of(reflect.TypeFor[state]())

	for work, limit := range map[int]int{-1: 500, 0: 500, 3000: 3500, math.MaxInt: 70_000} {
		d := of.Rows(reflect.ValueOf(a).Elem(), 1, work, false)
		if d.Work > limit {
			t.Errorf("a request for %d has caused a work of %d", work, d.Work)
		}
		for i, name := range d.Fields {
			if differs := value.RowsDiffer(d.Rows[i], full.Rows[i]); differs != (name == "billed") {
				t.Errorf("with a work of %d, the field %s differs: %t", work, name, differs)
			}
		}
	}
}

// Replicas compare rows with those of other releases. If the sum of a row changes, increment rowsVersion.
func TestRowsAreUnchanged(t *testing.T) {
	d := &struct {
		List   []int64
		Plain  map[string][]int64
		Sorted statemachine.Map[string, time.Time]
		ID     digestedID
	}{List: []int64{1, 2}, Plain: map[string][]int64{"a": make([]int64, 100)}, ID: digestedID{1}}
	d.Sorted.Set("ann", time.Unix(1, 2))
	if got, want := value.BytesSum(slices.Concat(rowsOf(t, d, 1).Rows...)), uint64(0x51087d07d18); got != want {
		t.Errorf("the sum of the rows is %#x, want %#x", got, want)
	}
}

func TestRowsDifferAcceptsAnyBytes(t *testing.T) {
	rows := rowsOf(t, new(1), 1).Rows[0]
	for n := range len(rows) {
		if value.RowsDiffer(rows, rows[:n]) || value.RowsDiffer(rows[:n], rows) {
			t.Errorf("the first %d bytes of a row differ from it", n)
		}
	}
}

// Each digest blocks commands, so it must not analyze the types again.
func TestDigestOfEmptyMapsAllocatesLittle(t *testing.T) {
	type state struct{ A, B, C, D statemachine.Map[string, int] }
	of, _ := value.Of(reflect.TypeFor[state]())
	v := reflect.ValueOf(new(state)).Elem()
	if n := testing.AllocsPerRun(10, func() { of.Digest(v) }); n > 100 {
		t.Errorf("the digest allocates %v times, want at most 100", n)
	}
}

// BenchmarkRows measures how long the row checksums of a large Go map block commands.
func BenchmarkRows(b *testing.B) {
	state := map[string]time.Time{}
	for i := range 1_000_000 {
		state[strconv.Itoa(i)] = time.Unix(int64(i), 0)
	}
	for b.Loop() {
		rowsOf(b, &state, rand.Uint64())
	}
}

// route is an array of enums. Its own marshaler stores their names, so another binary may number them differently.
type (
	stop  uint8
	route [2]stop
)

func (route) MarshalText() ([]byte, error) { return []byte("north, south"), nil }
func (*route) UnmarshalText([]byte) error  { return nil }

func TestArrayOfEnumsIsNotComparedBetweenBinaries(t *testing.T) {
	a, b := &route{1, 2}, &route{1, 3}
	if fields := differingRows(t, a, b, 1); fields != nil {
		t.Error("the rows depend on the numbers of the enums")
	}
	of, _ := value.Of(reflect.TypeFor[route]())
	if !of.Digest(reflect.ValueOf(a).Elem()).HasEnum {
		t.Error("the digest covers the numbers of the enums, but does not set HasEnum")
	}
}
