package value_test

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"net/url"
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
		text := "[" + strings.Repeat("{},", count-1) + "{}]"
		if err := of.ParseJSON([]byte(text), v); (err != nil) != wantErr {
			t.Errorf("%d items in JSON: %v", count, err)
		}
		list = nil
	}
}

type reserve struct {
	Seat, Who string
	For       time.Duration
	Count     *int
	Tags      []string
}

// TestParseArgs fills fields from a command line.
func TestParseArgs(t *testing.T) {
	of := typeOf(t, reserve{})
	if least, most := of.Arity(); least != 3 || most < 1000 || of.Usage() != "seat who for [count] [tags...]" {
		t.Errorf("Arity = %d, %d; Usage = %s", least, most, of.Usage())
	}
	parse := func(words ...string) (reserve, error) {
		var r reserve
		split := make([][]byte, len(words))
		for i, word := range words {
			split[i] = []byte(word)
		}
		err := of.ParseArgs(split, reflect.ValueOf(&r).Elem())
		return r, err
	}
	two := 2
	got, err := parse("1A", "ann", "1m", "2", "a", "b")
	if want := (reserve{"1A", "ann", time.Minute, &two, []string{"a", "b"}}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	_, err = parse("1A", "ann", "soon")
	if want := `for = "soon": want a duration such as 1m30s`; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// TestJSON parses arguments from JSON, and formats responses as JSON.
func TestJSON(t *testing.T) {
	of := typeOf(t, reserve{})
	var r reserve
	v := reflect.ValueOf(&r).Elem()
	if err := of.ParseJSON([]byte(`{"seat":"1A","WHO":"<ann>","for":"1m","tags":["x"]}`), v); err != nil {
		t.Fatal(err)
	}
	want := `{"seat":"1A","who":"\u003cann\u003e","for":"1m0s","count":null,"tags":["x"]}`
	if got := string(of.AppendJSON(nil, v)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	r = reserve{}
	if err := of.ParseJSON([]byte(`{"seat":"\ud83d\ude00\\ud83d\n"}`), v); err != nil || r.Seat != "😀\\ud83d\n" {
		t.Errorf("string with escapes = %q, %v", r.Seat, err)
	}
	for src, want := range map[string]string{
		`{"seat":1}`:                 `seat = 1: want string`,
		`{"seats":"1A"}`:             `unknown field seats: want seat, who, for, count, tags`,
		`{"tags":["a",{}]}`:          `tags[1] = {}: want string`,
		`{"count":1.5}`:              `count = 1.5: want an integer (int)`,
		`{"seat":"1A"} {"seat":"2"}`: `unexpected data after the value`,
		`[]`:                         `the arguments = []: want an object with seat, who, for, count, tags`,
		`{"seat":"1A","seat":"2B"}`:  `seat is specified 2 times: want one value`,
		`{"seat":"1A","Seat":"2B"}`:  `seat is specified 2 times: want one value`,
		"{\"seat\":\"\xff\"}":        `invalid JSON: want UTF-8`,
		`{"seat":"\ud83d"}`:          `invalid JSON: want UTF-8`,
		`{"seat":"\ud83d\u0041"}`:    `invalid JSON: want UTF-8`,
		`{"seat":"\\\ude00\ud83d"}`:  `invalid JSON: want UTF-8`,
		`{"seat":{"b":[1],"a":{}}}`:  `seat = {"b":[1],"a":{}}: want string`,
		`{"seat":"1A"`:               `invalid JSON at line 1, column 12: `,
		"{\"seat\":\"1A\",\n\"who\":\"é\" \"for\":1}": `invalid JSON at line 2, column 11: `,
		`{"tags":["a",tru]}`:                          `invalid JSON at line 1, column 17: `,
		`{"who":null}`:                                `who = null: want string`,
		`{"count":"null"}`:                            `count = "null": want an integer`,
	} {
		r = reserve{}
		if err := of.ParseJSON([]byte(src), v); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", src, err, want)
		}
	}
}

// Duplicate map keys are rejected at any depth, so that no entry is silently lost.
func TestDuplicateJSONKeys(t *testing.T) {
	for src, want := range map[string]string{
		`{"a":{"x":1,"y":2}}`:         "",
		`{"a":{"x":1,"y":2,"x":3}}`:   "a.x is specified 2 times: want one value",
		`{"a":{"x":1},"b":{},"a":{}}`: "a is specified 2 times: want one value",
	} {
		v := reflect.New(reflect.TypeFor[map[string]map[string]int]()).Elem()
		err := typeOf(t, v.Interface()).ParseJSON([]byte(src), v)
		if want == "" && err != nil || want != "" && (err == nil || err.Error() != want) {
			t.Errorf("%s: %v, want %q", src, err, want)
		}
	}
	deep := strings.Repeat("[", 1<<20)
	var text string
	if err := typeOf(t, text).ParseJSON([]byte(deep), reflect.ValueOf(&text).Elem()); err == nil ||
		!strings.Contains(err.Error(), "deep") {
		t.Errorf("%d nested lists: got %v, want a depth error", len(deep), err)
	}
}

// Type errors quote the input, and mention base64 where bytes are expected.
func TestJSONTypeErrors(t *testing.T) {
	for _, test := range []struct {
		into      any
		src, want string
	}{
		{new(int), `1.5`, `the arguments = 1.5: want an integer (int)`},
		{new([]byte), `"?"`, `the arguments = "?": want base64`},
		{new([]byte), `{"a":1}`, `the arguments = {"a":1}: want base64`},
		{new(struct{ Data json.RawMessage }), `{"data":5}`, `data = 5: want base64`},
		{new(struct{}), `5`, `the arguments = 5: want an object with no fields`},
		{new(struct{ From netip.Addr }), `{"from":5}`, `from = 5: want string`},
		{new(struct{ Level slog.Level }), `{"level":5}`, `level = 5: want string`},
		{new(struct{ Page url.URL }), `{"page":5}`, `page = 5: want base64`},
	} {
		v := reflect.ValueOf(test.into).Elem()
		if err := typeOf(t, v.Interface()).ParseJSON([]byte(test.src), v); err == nil || err.Error() != test.want {
			t.Errorf("%s: %v, want %s", test.src, err, test.want)
		}
	}
}

// TestUnknownFieldNamesAreSanitized checks that errors escape and shorten the field names that a caller has sent.
func TestUnknownFieldNamesAreSanitized(t *testing.T) {
	var r reserve
	var none struct{}
	for _, test := range []struct {
		into      any
		key, want string
	}{
		{&r, "a\n\x1b[31m", `unknown field a\n\x1b[31m: want seat, who, for, count, tags`},
		{&r, strings.Repeat("x", 1000), "unknown field " + strings.Repeat("x", 64) + `…: want seat, who, for, count, tags`},
		{&none, "a", `unknown field a: want no fields`},
	} {
		v := reflect.ValueOf(test.into).Elem()
		src, err := json.Marshal(map[string]int{test.key: 1})
		if err != nil {
			t.Fatal(err)
		}
		if err := typeOf(t, v.Interface()).ParseJSON(src, v); err == nil || err.Error() != test.want {
			t.Errorf("JSON: %v, want %s", err, test.want)
		}
		if err := typeOf(t, v.Interface()).ParseFields(map[string][]string{test.key: {"1"}}, v); err == nil ||
			err.Error() != test.want {
			t.Errorf("a query: %v, want %s", err, test.want)
		}
	}
}

// JSON output uses the conventional notation for each number.
func TestJSONNumberFormatting(t *testing.T) {
	for want, number := range map[string]any{"0.1": float32(0.1), "1000000": 1e6, "1e+21": 1e21, `"NaN"`: math.NaN(),
		"18446744073709551615": uint64(math.MaxUint64)} {
		v := reflect.New(reflect.TypeOf(number)).Elem()
		v.Set(reflect.ValueOf(number))
		if got := string(typeOf(t, number).AppendJSON(nil, v)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// ParseFields decodes a URL query, and rejects parameters that it would otherwise have to ignore.
func TestParseFields(t *testing.T) {
	var seat string
	var r reserve
	for _, test := range []struct {
		into   any
		fields map[string][]string
		want   string
	}{
		{&r, map[string][]string{"seat": {"1A"}, "tags": {"a", "b"}}, ""},
		{&r, map[string][]string{"seat": {"1A", "2B"}}, "seat is specified 2 times"},
		{&r, map[string][]string{"seat": {"1A"}, "Seat": {"2B"}}, "seat is specified 2 times"},
		{&seat, map[string][]string{"seat": {"1A"}}, ""},
		{&seat, map[string][]string{"seat": {"1A", "2B"}}, "seat is specified 2 times"},
		{&seat, map[string][]string{"seat": {"1A"}, "who": {"ann"}}, "2 values: want one"},
	} {
		v := reflect.ValueOf(test.into).Elem()
		err := typeOf(t, v.Interface()).ParseFields(test.fields, v)
		if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%v: %v, want %q", test.fields, err, test.want)
		}
	}
	if seat != "1A" || len(r.Tags) != 2 {
		t.Errorf("seat = %q, args = %+v; want 1A and two tags", seat, r)
	}
}

// Types from other packages are encoded with their own marshaling methods.
func TestTypesWithMarshalers(t *testing.T) {
	type args struct {
		From  netip.Addr
		Total *big.Int
		At    time.Time
	}
	of := typeOf(t, args{})
	var a, decoded args
	words := [][]byte{[]byte("127.0.0.1"), []byte("123456789012345678901234567890"), []byte("2026-01-02T03:04:05+02:00")}
	if err := of.ParseArgs(words, reflect.ValueOf(&a).Elem()); err != nil {
		t.Fatal(err)
	}
	encoded, err := of.Append(nil, reflect.ValueOf(&a).Elem())
	if err != nil {
		t.Fatal(err)
	}
	if err := of.Parse(encoded, reflect.ValueOf(&decoded).Elem()); err != nil || !reflect.DeepEqual(a, decoded) {
		t.Errorf("got %+v, %v, want %+v", decoded, err, a)
	}
	want := `{"from":"127.0.0.1","total":"123456789012345678901234567890","at":"2026-01-02T01:04:05Z"}`
	if got := string(of.AppendJSON(nil, reflect.ValueOf(&decoded).Elem())); got != want {
		t.Errorf("got %s, want %s", got, want)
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

func TestJSONRejectsTwoNamesOfOneKey(t *testing.T) {
	var counts map[time.Duration]int
	err := typeOf(t, counts).ParseJSON([]byte(`{"60s":1,"1m":2}`), reflect.ValueOf(&counts).Elem())
	if want := "1m is specified 2 times: want one value"; err == nil || err.Error() != want {
		t.Errorf("got %v and the error %v, want %q", counts, err, want)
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
