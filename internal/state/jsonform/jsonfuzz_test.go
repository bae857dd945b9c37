//go:build jsonreference

package jsonform_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// level is an enum whose zero value can be marshaled but not unmarshaled.
type level int

func (l level) MarshalText() ([]byte, error) { return []byte([]string{"", "low", "high"}[l]), nil }

func (l *level) UnmarshalText(text []byte) error {
	for i, name := range []string{"low", "high"} {
		if name == string(text) {
			*l = level(i + 1)
			return nil
		}
	}
	return errors.New("unknown level")
}

// mixedType returns a type in which fields have any combination of tags.
func (g structGenerator) mixedType(depth int) reflect.Type {
	if depth > 0 && (depth > 3 || g.IntN(2) == 0) {
		return pick(g, g.fieldType(2), g.fieldType(2), reflect.TypeFor[string](), reflect.TypeFor[float64](),
			reflect.TypeOf(pick[any](g, level(0), unprintable(0), struct{}{}, statemachine.Map[string, int8]{})))
	}
	if depth > 0 && g.IntN(4) > 0 {
		elem := g.mixedType(depth + 1)
		key := reflect.TypeOf(pick[any](g, "", "", int8(0), false, [2]int8{}, struct{ A, B string }{}, netip.Addr{}, code(0)))
		return pick(g, reflect.PointerTo(elem), reflect.SliceOf(elem), reflect.ArrayOf(2, elem), reflect.MapOf(key, elem))
	}

	var fields []reflect.StructField
	for i := range 1 + g.IntN(4) {
		tag := pick(g, "", fmt.Sprint("name", i)) + pick(g, "", "", ",omitempty", ",omitzero", ",string")
		tag = fmt.Sprintf(`connect:%q json:%q`, pick(g, "", "", "", "json", "plain"), pick(g, tag, tag, tag, tag, "-"))
		fields = append(fields, reflect.StructField{Name: fmt.Sprint("Field", i), Type: g.mixedType(depth + 1), Tag: reflect.StructTag(tag)})
	}
	return reflect.StructOf(fields)
}

// fillExtremes is like fill, but includes values that have no JSON form in encoding/json.
func (g structGenerator) fillExtremes(v reflect.Value) {
	text := func() string {
		return pick(g, "", "a", "\xff", "\xfe", "é", "{", "\u2028€", "<&>") + pick(g, "", "", "\n\x00\x7f", `"\`, "😀")
	}
	switch target := v.Addr().Interface().(type) {
	case *string:
		*target = text()
	case *float64:
		*target = pick(g, 0, 0.15, math.Copysign(0, -1), 1e-7, 1e21, math.NaN(), math.Inf(-1), g.NormFloat64())
	case *time.Time:
		*target = pick(g, time.Time{}, time.Unix(1<<38, 0), time.Unix(1<<30, 500).In(time.FixedZone("", 3600)))
	case *unprintable:
		*target = unprintable(g.IntN(2))
	case *statemachine.Map[string, int8]:
		for i := range g.IntN(4) {
			target.Set(text(), int8(i))
		}
	case **big.Int, *netip.Addr, *json.RawMessage, *Audit:
		g.fill(v)
	default:
		g.fillParts(v)
	}
}

func (g structGenerator) fillParts(v reflect.Value) {
	switch kind := v.Kind(); {
	case g.IntN(8) == 0:
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		g.fillExtremes(v.Elem())
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			g.fillExtremes(field)
		}
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range g.IntN(4) {
			key, elem := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			g.fillExtremes(key)
			g.fillExtremes(elem)
			v.SetMapIndex(key, elem)
		}
	case kind == reflect.Slice, kind == reflect.Array:
		if kind == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), pick(g, 0, 1, 2, 5), 5))
		}
		for i := range v.Len() {
			g.fillExtremes(v.Index(i))
		}
	default:
		g.fill(v)
	}
}

// outputOf returns the result of an encoder, or "failed" after a MarshalError.
func outputOf(appendJSON func([]byte, reflect.Value) []byte, v reflect.Value) (text string) {
	defer func() {
		if err := recover(); err != nil {
			_ = err.(jsonform.MarshalError)
			text = "failed"
		}
	}()
	return string(appendJSON(nil, v))
}

// parseBoth compares the results of both parsers, and returns their errors.
func parseBoth(t *testing.T, stored *value.Type, form *jsonform.Type, src string) (got, want error) {
	t.Helper()
	gotValue, wantValue := reflect.New(stored.Go()).Elem(), reflect.New(stored.Go()).Elem()
	got, want = form.ParseJSON([]byte(src), gotValue), form.ReferenceParseJSON([]byte(src), wantValue)
	if (got == nil) != (want == nil) {
		t.Fatalf("%v from %q:\n got %v\nwant %v", stored.Go(), src, got, want)
	}

	// The memory of a Map depends on the order of insertion, but its encoding does not.
	gotBytes, err := stored.Append(nil, gotValue)
	wantBytes, _ := stored.Append(nil, wantValue)
	isEqual := reflect.DeepEqual(gotValue.Interface(), wantValue.Interface()) || err == nil && bytes.Equal(gotBytes, wantBytes)
	if got == nil && !isEqual {
		t.Fatalf("%v from %q:\n got %+v\nwant %+v", stored.Go(), src, gotValue, wantValue)
	}
	return got, want
}

var (
	scalarValue  = regexp.MustCompile(`[:,\[]("(?:[^"\\]|\\.)*"|[-+.\w]+)[,\]}]`)
	replacements = []string{`null`, `true`, `-0`, `12`, `300`, `1.0`, `1e2`, `1.5`, `1e400`, `"12"`, `" 12 "`, `"null"`, `"true"`,
		`"\"a\""`, `"[1]"`, `""`, `"1m"`, `"dHdv"`, `"2026-12-31t23:59:60+01:00"`, `"A<\u0026\ud83d\ude00"`, `"\ud83d"`, "\"\xff\"",
		"\"\n\"", `"\x"`, `[ ]`, `{ }`, `[ "\u0041", {"a":1.50, "a":2} ]`, `{"~/\n": 1}`, `01`, `tru`, `1,`, ``, `"a" "b"`}
)

// FuzzJSON compares both directions with the reference. The seed selects a type and a value.
func FuzzJSON(f *testing.F) {
	for seed := range uint64(300) {
		f.Add(seed, replacements[seed%uint64(len(replacements))])
	}
	f.Fuzz(func(t *testing.T, seed uint64, text string) {
		g := structGenerator{rand.New(rand.NewPCG(seed, 1))}
		v := reflect.New(g.mixedType(0)).Elem()
		g.fillExtremes(v)
		stored := storedOf(t, v.Interface())
		form := jsonform.Of(stored)
		g.compareForms(t, stored, form, form, v, text)

		input, inputErr := form.HTTPForm(jsonform.Input)
		output, outputErr := form.HTTPForm(jsonform.Output)
		if inputErr == nil && outputErr == nil {
			g.compareForms(t, stored, input, output, v, text)
		}
	})
}

// compareForms encodes v, and decodes the result after replacing parts of it with text and with samples.
func (g structGenerator) compareForms(t *testing.T, stored *value.Type, input, output *jsonform.Type, v reflect.Value, text string) {
	encoded := outputOf(output.ReferenceAppendJSON, v)
	if got := outputOf(output.AppendJSON, v); got != encoded {
		t.Fatalf("%v:\n got %s\nwant %s", v.Type(), got, encoded)
	}
	_, encodedErr := parseBoth(t, stored, input, encoded)
	at := g.IntN(len(encoded))
	for _, src := range []string{text, encoded[:at], encoded[:at] + text + encoded[at+1:], encoded + text} {
		_, _ = parseBoth(t, stored, input, src)
	}

	// If a document has several errors, the parsers may report different ones.
	scalars := scalarValue.FindAllStringSubmatchIndex(encoded, -1)
	for i := 0; i < 10 && len(scalars) > 0 && encodedErr == nil; i++ {
		match := pick(g, scalars...)
		src := encoded[:match[2]] + pick(g, replacements...) + encoded[match[3]:]
		if got, want := parseBoth(t, stored, input, src); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("%v from %q:\n got %v\nwant %v", v.Type(), src, got, want)
		}
	}
}

// The limits apply at the same sizes and with the same errors as in the reference.
func TestJSONLimits(t *testing.T) {
	type nested []nested
	type args struct {
		Nested   nested
		Raw      json.RawMessage
		Pages    []page
		Pointers []*page
		Tagged   []page `connect:"json"`
		Pair     [2]int
	}
	stored, form := storedOf(t, args{}), httpForm[args](t, jsonform.Input)
	sources := []string{`{"pair":[1]}`, `{"pair":[1, 2, [3]]}`, `{"pair":[1,2],"pair":[1,2]}`, `{"pair":[1,`, `{"pair"`}
	for _, depth := range []int{1000, 1001, 20_000} {
		for _, name := range []string{"nested", "raw", "unknown"} {
			sources = append(sources, fmt.Sprintf(`{%q:%s%s}`, name, strings.Repeat("[", depth), strings.Repeat("]", depth)))
		}
	}
	for _, count := range []int{255, 256, 257} {
		for _, name := range []string{"pages", "pointers", "tagged"} {
			sources = append(sources, fmt.Sprintf(`{%q:[%s]}`, name, repeated("{}", count)))
		}
	}

	for _, src := range sources {
		if got, want := parseBoth(t, stored, form, src); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%.50s, %d bytes:\n got %v\nwant %v", src, len(src), got, want)
		}
	}
}

func BenchmarkJSON(b *testing.B) {
	type order struct {
		ID, Customer, Email, Address, Status string
		Cents, Quantity                      int
		Discount                             float64
		Paid                                 bool
		Tags                                 []string
		Created                              time.Time
	}
	rows := make([]order, 1000)
	for i := range rows {
		rows[i] = order{fmt.Sprint("order-", i), "customer-00042", "customer-00042@example.com", "12 Harbour Road, Portsmouth",
			"open", 1000 + i, i % 9, 0.15, true, []string{"web", "priority", "gift-wrap"}, time.Unix(1<<30, 0).UTC()}
	}
	form := typeOf(b, rows)
	text := form.AppendJSON(nil, reflect.ValueOf(&rows).Elem())

	for _, test := range []struct {
		name string
		run  func()
	}{
		{"parse", func() { _ = form.ParseJSON(text, reflect.ValueOf(new([]order)).Elem()) }},
		{"json.Unmarshal", func() { _ = json.Unmarshal(text, new([]order)) }},
		{"append", func() { form.AppendJSON(make([]byte, 0, len(text)), reflect.ValueOf(&rows).Elem()) }},
		{"json.Marshal", func() { _, _ = json.Marshal(rows) }},
	} {
		b.Run(test.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				test.run()
			}
		})
	}
}
