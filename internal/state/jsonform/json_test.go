package jsonform_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"math/big"
	"net/netip"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/value"
)

func storedOf(t testing.TB, v any) *value.Type {
	t.Helper()
	stored, err := value.Of(reflect.TypeOf(v))
	if err != nil {
		t.Fatal(err)
	}
	return stored
}

func typeOf(t testing.TB, v any) *jsonform.Type {
	t.Helper()
	return jsonform.Of(storedOf(t, v))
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
	encoded, err := storedOf(t, a).Append(nil, reflect.ValueOf(&a).Elem())
	if err != nil {
		t.Fatal(err)
	}
	if err := storedOf(t, a).Parse(encoded, reflect.ValueOf(&decoded).Elem()); err != nil || !reflect.DeepEqual(a, decoded) {
		t.Errorf("got %+v, %v, want %+v", decoded, err, a)
	}
	want := `{"from":"127.0.0.1","total":"123456789012345678901234567890","at":"2026-01-02T01:04:05Z"}`
	if got := string(of.AppendJSON(nil, reflect.ValueOf(&decoded).Elem())); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestJSONRejectsTwoNamesOfOneKey(t *testing.T) {
	var counts map[time.Duration]int
	err := typeOf(t, counts).ParseJSON([]byte(`{"60s":1,"1m":2}`), reflect.ValueOf(&counts).Elem())
	if want := "1m is specified 2 times: want one value"; err == nil || err.Error() != want {
		t.Errorf("got %v and the error %v, want %q", counts, err, want)
	}
}

// page takes 64 KiB, so 256 of them exhaust the base memory budget of an input.
type page struct {
	Below []page
	Cells [1 << 13]int64
}

func repeated(item string, count int) string {
	return strings.Join(slices.Repeat([]string{item}, count), ",")
}

// The memory budget covers all items of an input together, in every text format and every kind of container.
func TestItemsShareOneMemoryBudget(t *testing.T) {
	type args struct {
		Pointers []*page
		Lists    [][]page
		Named    map[int]page
		Rest     []page
	}
	of := typeOf(t, args{})
	json := func(format, items string) func(reflect.Value) error {
		return func(v reflect.Value) error { return of.ParseJSON(fmt.Appendf(nil, format, items), v) }
	}
	for _, count := range []int{200, 300} {
		var named []string
		for i := range count {
			named = append(named, fmt.Sprintf(`"%d":{}`, i))
		}
		half := "[" + repeated("{}", count/2) + "]"
		for name, parse := range map[string]func(reflect.Value) error{
			"pointers":   json(`{"pointers":[%s]}`, repeated("{}", count)),
			"lists":      json(`{"lists":[%s]}`, repeated("[{}]", count)),
			"a map":      json(`{"named":{%s}}`, strings.Join(named, ",")),
			"two fields": json(`{"pointers":%[1]s,"rest":%[1]s}`, half),
			"words": func(v reflect.Value) error {
				return of.ParseArgs(bytes.Fields([]byte("{} "+half+" {}"+strings.Repeat(" {}", count/2))), v)
			},
			"a query": func(v reflect.Value) error {
				items := slices.Repeat([]string{"{}"}, count/2)
				return of.ParseFields(map[string][]string{"pointers": items, "rest": items}, v)
			},
		} {
			err := parse(reflect.ValueOf(new(args)).Elem())
			if count < 256 && err != nil || count > 256 && (err == nil || !strings.Contains(err.Error(), "16 MiB")) {
				t.Errorf("%d items in %s: %v", count, name, err)
			}
		}
	}
}

// Each item has its own error path, so the length of a path must not grow with the input.
func TestLongPathsAreTruncated(t *testing.T) {
	type tree map[string]tree
	src := strings.Repeat(`{"branch":`, 900) + `{"leaf":1}` + strings.Repeat("}", 900)
	err := typeOf(t, tree{}).ParseJSON([]byte(src), reflect.ValueOf(new(tree)).Elem())
	if err == nil || len(err.Error()) > 400 || !strings.Contains(err.Error(), "branch.leaf") {
		t.Errorf("got %v, want the end of the path", err)
	}
}

// Short input is rejected if it would decode to a very large value.
func TestMemoryAmplificationIsRejected(t *testing.T) {
	type wide struct{ Columns [8]string }
	for count, wantErr := range map[int]bool{1000: false, 1 << 20: true} {
		var list []wide
		err := typeOf(t, list).ParseJSON([]byte("["+repeated("{}", count)+"]"), reflect.ValueOf(&list).Elem())
		if (err != nil) != wantErr {
			t.Errorf("%d items: %v", count, err)
		}
	}
}

// Decoding allocates a new value for an embedded pointer.
func TestEmbeddedPointers(t *testing.T) {
	type amount struct{ *big.Int }
	type account struct{ Limit, Total amount }
	var got account
	err := typeOf(t, got).ParseJSON([]byte(`{"total": "5"}`), reflect.ValueOf(&got).Elem())
	if want := (account{Total: amount{big.NewInt(5)}}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}
