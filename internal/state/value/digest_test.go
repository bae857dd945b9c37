package value_test

import (
	"bytes"
	"math"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

func digestOf[T any](t testing.TB, v *T) value.Digest {
	t.Helper()
	of, err := value.Of(reflect.TypeFor[T]())
	if err != nil {
		t.Fatal(err)
	}
	return of.Digest(reflect.ValueOf(v).Elem())
}

// unstable has a different encoding each time, like a Go map in gob.
type unstable struct{ N int }

func (unstable) MarshalBinary() ([]byte, error) { return []byte{byte(rand.Uint32())}, nil }
func (*unstable) UnmarshalBinary([]byte) error  { return nil }

type digestedID [4]byte

func (id digestedID) MarshalBinary() ([]byte, error)  { return id[:], nil }
func (id *digestedID) UnmarshalBinary(b []byte) error { copy(id[:], b); return nil }

type digested struct {
	List     []int
	Bytes    []byte
	Plain    map[string][]string
	Sorted   statemachine.Map[int, *digested]
	When     time.Time
	Floats   [2]float64
	Address  net.IP
	Unstable unstable
	ID       digestedID
	Text     string
	Next     *digested
}

func TestDigestIgnoresRepresentation(t *testing.T) {
	now := time.Now()
	a := &digested{When: now, Floats: [2]float64{math.NaN(), 0}, Address: net.IPv4(1, 2, 3, 4), Plain: map[string][]string{}}
	b := &digested{When: now.Round(0).In(time.FixedZone("", 3600)), Address: a.Address.To4(), Plain: map[string][]string{},
		Floats: [2]float64{math.Float64frombits(0xfff8 << 48), math.Copysign(0, -1)}, List: []int{}, Bytes: []byte{}}
	a.Next, b.Next = &digested{}, &digested{Plain: map[string][]string{}}
	for i := range 5000 { // more than the digest samples
		a.Sorted.Set(i, &digested{Text: strconv.Itoa(i)})
		b.Sorted.Set(4999-i, &digested{Text: strconv.Itoa(4999 - i), List: []int{}})
		a.Plain[strconv.Itoa(i%100)], b.Plain[strconv.Itoa(99-i%100)] = nil, []string{}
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
		if want, got := digestOf(t, a).Sums, digestOf(t, other).Sums; len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("sums %x, want %x", got, want)
		}
	}
}

func TestDigestNamesTheFieldThatDiffers(t *testing.T) {
	fresh := func() *digested {
		d := &digested{List: []int{1, 2}, Plain: map[string][]string{"a": {"x"}, "b": {"y"}}}
		d.Sorted.Set(1, &digested{Text: "ann"})
		return d
	}
	before := digestOf(t, fresh())
	for field, change := range map[string]func(*digested){
		"list":   func(d *digested) { d.List = []int{2, 1} },
		"bytes":  func(d *digested) { d.Bytes = []byte{0} },
		"plain":  func(d *digested) { d.Plain["a"], d.Plain["b"] = d.Plain["b"], d.Plain["a"] },
		"sorted": func(d *digested) { d.Sorted.At(1).Text = "bob" },
		"when":   func(d *digested) { d.When = d.When.Add(1) },
		"floats": func(d *digested) { d.Floats[1] = 1e-300 },
		"id":     func(d *digested) { d.ID[3] = 1 },
		"next":   func(d *digested) { d.Next = new(digested) },
	} {
		d := fresh()
		change(d)
		for i, sum := range digestOf(t, d).Sums {
			if differs := sum != before.Sums[i]; differs != (before.Fields[i] == field) {
				t.Errorf("after changing %s: checksum of %s changed = %v", field, before.Fields[i], differs)
			}
		}
	}
}

func TestDigestOfALargeStateIsBounded(t *testing.T) {
	d := &digested{List: make([]int, 1<<20), Text: strings.Repeat("x", 1<<24), Plain: map[string][]string{}}
	d.Next = d // a cycle
	for i := range 50_000 {
		d.Sorted.Set(i, d)
		d.Plain[strconv.Itoa(i)] = nil
	}
	before := digestOf(t, d)
	if before.Work > 50_000 {
		t.Errorf("Work = %d, want at most 50000", before.Work)
	}
	if d.List[len(d.List)-1] = 1; slices.Equal(digestOf(t, d).Sums, before.Sums) {
		t.Error("digest ignores the last element of a long list")
	}
}

func TestEncodedSum(t *testing.T) {
	type response struct {
		N    int
		List []string
		By   map[string]float64
	}
	of, _ := value.Of(reflect.TypeFor[response]())
	sum := func(a response) uint64 {
		encoded, _ := of.Append(nil, reflect.ValueOf(&a).Elem())
		return value.EncodedSum(encoded, value.BytesSum)
	}
	if sum(response{}) != sum(response{List: []string{}, By: map[string]float64{}}) {
		t.Error("nil and empty have different sums")
	}
	seen := map[uint64]response{}
	for _, a := range []response{{}, {N: 1}, {N: -1}, {List: []string{"a", "b"}}, {List: []string{"b", "a"}},
		{By: map[string]float64{"a": 1}}, {By: map[string]float64{"a": 2}}} {
		if other, ok := seen[sum(a)]; ok {
			t.Errorf("%v and %v have the same sum", a, other)
		}
		seen[sum(a)] = a
	}
}

// BenchmarkDigest measures how long the digest of a large state blocks commands.
func BenchmarkDigest(b *testing.B) {
	type hold struct {
		Who   string
		Until time.Time
	}
	var state struct {
		Seats statemachine.Map[string, hold]
	}
	for i := range 1_000_000 {
		state.Seats.Set(strconv.Itoa(i), hold{strconv.Itoa(-i), time.Unix(int64(i), 0)})
	}
	for b.Loop() {
		digestOf(b, &state)
	}
}
