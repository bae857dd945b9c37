package value_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"testing/quick"
	"time"

	"github.com/connectraft/connect/internal/state/value"
)

type all struct {
	Flag     bool
	Small    int8
	Number   int64
	Count    uint64
	Ratio    float64
	Half     float32
	Text     string
	Raw      []byte
	For      time.Duration
	List     []string
	Pair     [2]int
	Map      map[string]inner
	ByNumber map[int32][]int16
	Pointer  *inner
}

type inner struct {
	Name string
	Next *inner
	Tags []string
}

func typeOf(t *testing.T, v any) *value.Type {
	t.Helper()
	of, err := value.Of(reflect.TypeOf(v))
	if err != nil {
		t.Fatal(err)
	}
	return of
}

// Random values round-trip through both Append and Write.
func TestRandomValuesRoundTrip(t *testing.T) {
	of := typeOf(t, all{})
	same := func(v all) bool {
		encoded, err := of.Append(nil, reflect.ValueOf(&v).Elem())
		if err != nil {
			t.Fatal(err)
		}
		var parsed, streamed all
		if err := of.Parse(encoded, reflect.ValueOf(&parsed).Elem()); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		if err := of.Write(&out, reflect.ValueOf(&v).Elem()); err != nil {
			t.Fatal(err)
		}
		if err := of.Read(&out, reflect.ValueOf(&streamed).Elem()); err != nil {
			t.Fatal(err)
		}
		return reflect.DeepEqual(v, parsed) && reflect.DeepEqual(v, streamed)
	}
	if err := quick.Check(same, &quick.Config{MaxCount: 300}); err != nil {
		t.Error(err)
	}
}

// TestLargeValuesAreStreamed writes and reads a value that is larger than any buffer.
func TestLargeValuesAreStreamed(t *testing.T) {
	large := map[string][]byte{}
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 3000 {
		large[fmt.Sprint(i)] = make([]byte, random.IntN(300))
	}
	large["huge"] = make([]byte, 1<<20)
	of := typeOf(t, large)
	var out bytes.Buffer
	if err := of.Write(&out, reflect.ValueOf(&large).Elem()); err != nil {
		t.Fatal(err)
	}
	var decoded map[string][]byte
	if err := of.Read(&out, reflect.ValueOf(&decoded).Elem()); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(large, decoded) {
		t.Error("the value has changed")
	}
}

// The expected encodings are from appendix A of RFC 8949, for the values that it lists.
func TestEncodings(t *testing.T) {
	for _, test := range []struct {
		value any
		want  string
	}{
		{0, "00"}, {23, "17"}, {24, "1818"}, {1000, "1903e8"}, {1000000, "1a000f4240"},
		{int64(1000000000000), "1b000000e8d4a51000"}, {uint64(18446744073709551615), "1bffffffffffffffff"},
		{-1, "20"}, {-1000, "3903e7"}, {1.1, "fb3ff199999999999a"}, {float32(100000), "fa47c35000"},
		{false, "f4"}, {true, "f5"}, {"", "60"}, {"IETF", "6449455446"}, {"\u00fc", "62c3bc"},
		{[]byte{1, 2, 3, 4}, "4401020304"}, {[]int{}, "80"}, {[]int{1, 2, 3}, "83010203"},
		{map[int]int{3: 4, 1: 2}, "a201020304"}, {[]int(nil), "f6"},
		{map[string]string{"b": "B", "a": "A", "aa": "1"}, "a361616141616261426261616131"},
		{"\xff", "41ff"}, // invalid UTF-8 is encoded as a byte string
		{inner{Name: "a"}, "816161"},
		{time.Unix(1, 5).UTC(), "820105"}, {time.Minute, "1b0000000df8475800"},
	} {
		of := typeOf(t, test.value)
		v := reflect.New(reflect.TypeOf(test.value)).Elem()
		v.Set(reflect.ValueOf(test.value))
		got, err := of.Append(nil, v)
		if err != nil || hex.EncodeToString(got) != test.want {
			t.Errorf("%T %v: %x, %v, want %s", test.value, test.value, got, err, test.want)
		}
		decoded := reflect.New(v.Type()).Elem()
		if err := of.Parse(got, decoded); err != nil || !reflect.DeepEqual(decoded.Interface(), test.value) {
			t.Errorf("%x: %v, %v, want %v", got, decoded, err, test.value)
		}
	}
}

type before struct{ Name string }
type after struct {
	Name  string
	Added int
	Extra []string
}

// TestAddedFields decodes values across two versions of a struct.
func TestAddedFields(t *testing.T) {
	older, newer := typeOf(t, before{}), typeOf(t, after{})
	encode := func(of *value.Type, v any) []byte {
		b, err := of.Append(nil, reflect.ValueOf(v).Elem())
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	var a after
	if err := newer.Parse(encode(older, &before{"x"}), reflect.ValueOf(&a).Elem()); err != nil || a.Name != "x" {
		t.Errorf("an old value: %+v, %v", a, err)
	}
	var b before
	if err := older.Parse(encode(newer, &after{Name: "x"}), reflect.ValueOf(&b).Elem()); err != nil || b.Name != "x" {
		t.Errorf("a new value that does not use the new field: %+v, %v", b, err)
	}
	used := encode(newer, &after{"x", 1, []string{"y"}})
	if err := older.Parse(used, reflect.ValueOf(&b).Elem()); err == nil {
		t.Error("Parse accepted a value with unknown fields")
	}
	b = before{}
	if err := older.ParseKnown(used, reflect.ValueOf(&b).Elem()); err != nil || b.Name != "x" {
		t.Errorf("ParseKnown of a new value: %+v, %v", b, err)
	}
}

type withMutex struct {
	Held  map[string]*item
	Ready chan int
}
type item struct{ mu int }

// The error lists every field that cannot be stored.
func TestUnsupportedTypes(t *testing.T) {
	_, err := value.Of(reflect.TypeFor[withMutex]())
	if err == nil {
		t.Fatal("Of succeeded, want an error")
	}
	for _, want := range []string{"value_test.withMutex.Held[].mu: an unexported field cannot be stored",
		"value_test.withMutex.Ready: a chan int cannot be stored"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%v: want %q", err, want)
		}
	}
	type point struct{ X, Y float64 } // a NaN key cannot be looked up
	type stamped struct {
		time.Time // its promoted methods would marshal the entire struct
		Name      string
	}
	for _, unsupported := range []any{map[float64]int{}, []any{}, func() {}, struct{ Err error }{}, complex(1, 1),
		map[point]int{}, map[[1]*int]int{}, map[struct{ At time.Time }]int{}, stamped{}, []struct{ stamped }{},
		map[struct{ *big.Int }]int{}} {
		if _, err := value.Of(reflect.TypeOf(unsupported)); err == nil {
			t.Errorf("%T was accepted", unsupported)
		}
	}
	_ = item{}.mu // used only through reflection, which the linter cannot see
}

// Cyclic values and excessively nested input cause an error.
func TestCycles(t *testing.T) {
	ring := &inner{Name: "a"}
	ring.Next = ring
	if _, err := typeOf(t, ring).Append(nil, reflect.ValueOf(&ring).Elem()); err == nil {
		t.Error("a cycle was encoded")
	}
	var decoded *inner
	deep := bytes.Repeat([]byte{0x81, 0x82, 0x60}, 100_000)
	if err := typeOf(t, ring).Parse(deep, reflect.ValueOf(&decoded).Elem()); err == nil {
		t.Error("Parse accepted excessively nested input")
	}
}

// Short untrusted input is rejected if it would decode to a very large value.
func TestMemoryAmplificationIsRejected(t *testing.T) {
	type wide struct{ Columns [8]string }
	of := typeOf(t, []wide{})
	var list []wide
	v := reflect.ValueOf(&list).Elem()
	for _, count := range []int{1000, 1 << 20} {
		wantErr := count > 1000
		src := append([]byte{0x9a, byte(count >> 24), byte(count >> 16), byte(count >> 8), byte(count)},
			bytes.Repeat([]byte{0x80}, count)...)
		if err := of.ParseUntrusted(src, v); (err != nil) != wantErr {
			t.Errorf("%d items: %v", count, err)
		}
		list = nil
	}
}

// FuzzParse checks that Parse never panics, and that every accepted value can be encoded and parsed again.
func FuzzParse(f *testing.F) {
	of, err := value.Of(reflect.TypeFor[all]())
	if err != nil {
		f.Fatal(err)
	}
	f.Add([]byte{0x81, 0xf5})
	f.Fuzz(func(t *testing.T, src []byte) {
		var v, again all
		if of.Parse(src, reflect.ValueOf(&v).Elem()) != nil {
			return
		}
		encoded, err := of.Append(nil, reflect.ValueOf(&v).Elem())
		if err != nil {
			t.Fatal(err)
		}
		if err := of.Parse(encoded, reflect.ValueOf(&again).Elem()); err != nil {
			t.Fatalf("%x was parsed, but its re-encoding was not: %v", src, err)
		}
	})
}

// The zero time has the same encoding in every time zone.
func TestZeroTimeInAnyZone(t *testing.T) {
	type span struct{ From, To time.Time }
	elsewhere := span{To: time.Time{}.In(time.FixedZone("", 3600))}
	encoded, err := typeOf(t, span{}).Append(nil, reflect.ValueOf(&elsewhere).Elem())
	if err != nil || !bytes.Equal(encoded, []byte{0x80}) {
		t.Errorf("Append = %x, %v; want 80, as for the zero time", encoded, err)
	}
}

// A negative zero keeps its sign at the end of a struct, where zero fields are omitted.
func TestNegativeZeroRoundTrips(t *testing.T) {
	type point struct {
		X float32
		Y float64
	}
	type line struct{ Points []point }
	of, negative := typeOf(t, line{}), math.Copysign(0, -1)
	v := line{[]point{{Y: negative}, {X: float32(negative)}}}
	encoded, err := of.Append(nil, reflect.ValueOf(&v).Elem())
	var streamed bytes.Buffer
	if err = errors.Join(err, of.Write(&streamed, reflect.ValueOf(&v).Elem())); err != nil {
		t.Fatal(err)
	}
	for _, src := range [][]byte{encoded, streamed.Bytes()} {
		var got line
		if err := of.Read(bytes.NewReader(src), reflect.ValueOf(&got).Elem()); err != nil {
			t.Fatal(err)
		}
		if !math.Signbit(got.Points[0].Y) || !math.Signbit(float64(got.Points[1].X)) {
			t.Errorf("%x has lost a sign: %v", src, got)
		}
	}
}

// A big number that was computed to be zero has the same encoding as the zero value.
func TestComputedZeroIsOmitted(t *testing.T) {
	type sums struct {
		Count int
		Whole big.Int
		Part  big.Rat
	}
	var fresh, used sums
	used.Whole.Sub(big.NewInt(5), big.NewInt(5))
	used.Part.Sub(big.NewRat(1, 2), big.NewRat(1, 2))
	of := typeOf(t, fresh)
	for _, v := range []*sums{&fresh, &used} {
		encoded, err := of.Append(nil, reflect.ValueOf(v).Elem())
		if err != nil || !bytes.Equal(encoded, []byte{0x80}) {
			t.Errorf("got %x, %v, want 80", encoded, err)
		}
	}
}

// TestUntrustedPointersCountTowardBudget reads many pointers to large structs from a short input.
func TestUntrustedPointersCountTowardBudget(t *testing.T) {
	type large struct{ Words [4096]uint64 }
	const count = 10_000
	src := append([]byte{0x99, count >> 8, count & 0xff}, bytes.Repeat([]byte{0x81, 0x80}, count)...)
	var got []*large
	if err := typeOf(t, got).ParseUntrusted(src, reflect.ValueOf(&got).Elem()); !errors.Is(err, value.ErrMalformed) {
		t.Errorf("ParseUntrusted(%d bytes) = %d structs, %v; want ErrMalformed", len(src), len(got), err)
	}
}

// typeAndCopy returns the type of v, and an addressable copy.
func typeAndCopy(t testing.TB, v any) (*value.Type, reflect.Value) {
	t.Helper()
	of, err := value.Of(reflect.TypeOf(v))
	if err != nil {
		t.Fatal(err)
	}
	c := reflect.New(reflect.TypeOf(v)).Elem()
	c.Set(reflect.ValueOf(v))
	return of, c
}
