package jsonform_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// euros is stored in cents. Its JSON is a number of euros.
type euros int

func (e euros) MarshalJSON() ([]byte, error) { return json.Marshal(float64(e) / 100) }

func (e *euros) UnmarshalJSON(text []byte) error {
	var amount float64
	err := json.Unmarshal(text, &amount)
	*e = euros(amount * 100)
	return err
}

// code is a string in JSON, and a byte in memory.
type code uint8

func (c code) MarshalJSON() ([]byte, error) { return fmt.Appendf(nil, `"%d"`, uint8(c)), nil }

func (c *code) UnmarshalJSON(text []byte) error {
	_, err := fmt.Sscanf(string(text), `"%d"`, (*uint8)(c))
	return err
}

type (
	redacted string // has only MarshalText
	lowered  string // has only UnmarshalText
)

func (redacted) MarshalText() ([]byte, error) { return []byte("***"), nil }

func (l *lowered) UnmarshalText(text []byte) error {
	*l = lowered(strings.ToLower(string(text)))
	return nil
}

// Audit and Stamp are embedded, and have no connect tags.
type (
	Audit struct {
		Stamp
		By   string `json:"by,omitempty"`
		Salt string `json:"-"`
		//lint:ignore SA5008 encoding/json names the field "-"
		Dash int `json:"-,"`
	}
	Stamp struct {
		At  time.Time
		For time.Duration `json:",string"`
	}
)

func httpForm[T any](t *testing.T, d jsonform.Direction) *jsonform.Type {
	t.Helper()
	return httpFormOf(t, reflect.TypeFor[T](), d)
}

func httpFormOf(t *testing.T, goType reflect.Type, d jsonform.Direction) *jsonform.Type {
	t.Helper()
	stored, err := value.Of(goType)
	if err != nil {
		t.Fatal(err)
	}
	form, err := jsonform.Of(stored).HTTPForm(d)
	if err != nil {
		t.Fatal(err)
	}
	return form
}

// structGenerator produces struct types whose fields all have the tag, and values and JSON for them.
type structGenerator struct{ *rand.Rand }

func pick[T any](g structGenerator, list ...T) T { return list[g.IntN(len(list))] }

func (g structGenerator) structType(depth int) reflect.Type {
	var fields []reflect.StructField
	if g.IntN(2) == 0 {
		fields = append(fields, reflect.StructField{Name: "Audit", Type: reflect.TypeFor[Audit](), Anonymous: true,
			Tag: reflect.StructTag(`connect:"json" ` + pick(g, "", `json:",omitempty"`, `json:"audit"`, `json:"-"`))})
	}
	for i := range 1 + g.IntN(4) {
		tag := pick(g, "", fmt.Sprint("name", i)) + pick(g, "", "", ",omitempty", ",omitzero", ",string")
		tag = fmt.Sprintf(`connect:"json" json:%q`, pick(g, tag, tag, tag, "-"))
		fields = append(fields, reflect.StructField{Name: fmt.Sprint("Field", i), Type: g.fieldType(depth), Tag: reflect.StructTag(tag)})
	}
	return reflect.StructOf(fields)
}

func (g structGenerator) fieldType(depth int) reflect.Type {
	if depth < 2 && g.IntN(2) == 0 {
		elem := g.fieldType(depth + 1)
		return pick(g, reflect.PointerTo(elem), reflect.SliceOf(elem), reflect.ArrayOf(2, elem), g.structType(depth+1),
			reflect.MapOf(reflect.TypeOf(pick[any](g, "", 0)), elem))
	}
	return reflect.TypeOf(pick[any](g, false, int8(0), uint64(0), float32(0), 0.0, "", []byte{}, time.Time{}, time.Second, euros(0),
		code(0), redacted(""), lowered(""), json.RawMessage{}, json.Number(""), netip.Addr{}, new(big.Int), Audit{}))
}

func (g structGenerator) fill(v reflect.Value) {
	if g.IntN(4) == 0 {
		return
	}
	samples := []any{true, int8(-g.IntN(129)), g.Uint64(), g.Float32(), g.NormFloat64() * 1e22, pick(g, "a", `<"é">`), []byte{0xfb},
		time.Unix(g.Int64N(1<<32), 5).UTC(), time.Duration(g.Int64()), euros(g.IntN(1000)), code(7), redacted("x"), lowered("X"),
		json.RawMessage(pick(g, `null`, `"dark"`, `{"b": 1e400, "a":["<"]}`)), json.Number("1.50"), netip.IPv6Loopback(), *big.NewInt(g.Int64()), 3}
	for _, sample := range samples {
		if v.Type() == reflect.TypeOf(sample) {
			v.Set(reflect.ValueOf(sample))
			return
		}
	}

	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		g.fill(v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			g.fill(field)
		}
	case reflect.Map:
		key, elem := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		g.fill(key)
		g.fill(elem)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, elem)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), g.IntN(3), 2))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			g.fill(v.Index(i))
		}
	}
}

// mutate replaces some members of an object with values of any type, and adds white space.
func (g structGenerator) mutate(t *testing.T, encoded []byte) []byte {
	var object map[string]json.RawMessage
	if err := json.Unmarshal(encoded, &object); err != nil {
		t.Fatal(err)
	}
	var members []string
	for _, name := range slices.Sorted(maps.Keys(object)) {
		text := string(object[name])
		if g.IntN(5) == 0 {
			text = pick(g, `null`, `12`, `1.0`, `"12"`, `"null"`, `"A<\u0026"`, `true`, `[ ]`, `[1, 2, 3]`, `{"other": 1, "Salt": "x"}`)
		}
		members = append(members, fmt.Sprintf("%q :\n %s ", pick(g, name, strings.ToUpper(name)), text))
	}
	return []byte("{" + strings.Join(members, ", ") + "}")
}

func TestTaggedStructsMatchEncodingJSON(t *testing.T) {
	accepted := 0
	for seed := range uint64(1000) {
		g := structGenerator{rand.New(rand.NewPCG(seed, 0))}
		goType := g.structType(0)
		v := reflect.New(goType)
		g.fill(v.Elem())

		want, err := json.Marshal(v.Interface())
		if got := httpFormOf(t, goType, jsonform.Output).AppendJSON(nil, v.Elem()); err != nil || string(got) != string(want) {
			t.Fatalf("seed %d: %v:\n got %s\nwant %s, %v", seed, goType, got, want, err)
		}

		request := g.mutate(t, want)
		got, standard := reflect.New(goType), reflect.New(goType)
		err, wantErr := httpFormOf(t, goType, jsonform.Input).ParseJSON(request, got.Elem()), json.Unmarshal(request, standard.Interface())
		if (err == nil) != (wantErr == nil) || err == nil && !reflect.DeepEqual(got.Interface(), standard.Interface()) {
			t.Fatalf("seed %d: %v from %s:\n got %+v, %v\nwant %+v, %v", seed, goType, request, got.Elem(), err, standard.Elem(), wantErr)
		}
		if err == nil {
			accepted++
		}
	}
	if accepted < 500 {
		t.Errorf("only %d requests were valid", accepted)
	}
}

func TestTheJSONTagChangesNothingStored(t *testing.T) {
	type untagged struct {
		Audit
		Hash  string `json:"-"`
		Price euros
		Doc   json.RawMessage
	}
	type tagged struct {
		Audit `connect:"json"`
		Hash  string          `json:"-" connect:"json"`
		Price euros           `connect:"json"`
		Doc   json.RawMessage `connect:"plain"`
	}
	describe := func(pointer any) []any {
		v := reflect.ValueOf(pointer).Elem()
		codec, err := value.Of(v.Type())
		if err != nil {
			t.Fatal(err)
		}
		encoded, err := codec.Append(nil, v)
		return []any{value.Form(v.Type()), codec.Shape(), codec.Digest(v), encoded, err, string(jsonform.Of(codec).AppendJSON(nil, v))}
	}

	row := untagged{Audit{Salt: "salt"}, "secret", 150, []byte("{}")}
	if got, want := describe(new(tagged(row))), describe(&row); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	before := typeOf(t, untagged{}).ClientLayout(jsonform.Output)
	after := typeOf(t, tagged{}).ClientLayout(jsonform.Output)
	if changes := typediff.CompareForClients(before, after, true); len(changes.Breaking) < 3 {
		t.Errorf("got %q, want a change for clients in each field with the tag", changes)
	}
}

// optional has fields that its JSON lacks.
type optional[T any] struct {
	Value T
	IsSet bool
}

func (o *optional[T]) UnmarshalJSON(text []byte) error {
	o.IsSet = true
	return json.Unmarshal(text, &o.Value)
}

func TestTheBudgetCoversALargeTaggedListOfOrdinaryRows(t *testing.T) {
	type row struct {
		A, B, C, D, E, F, G, H, I, J, K, L string
		At                                 time.Time
		Tags                               []int
	}
	var args struct {
		Rows []row `connect:"json"`
	}
	args.Rows = slices.Repeat([]row{{Tags: []int{1, 2, 3}}}, 8000)
	body, _ := json.Marshal(args) // about 1 MiB

	v := reflect.New(reflect.TypeOf(args)).Elem()
	if err := httpFormOf(t, v.Type(), jsonform.Input).ParseJSON(body, v); err != nil {
		t.Error(err)
	}
}

func TestTaggedValuesCountAgainstTheBudget(t *testing.T) {
	type large struct{ Cells [1024]int64 }
	type Rows struct{ Rows []large }
	type args struct {
		List     []large                           `connect:"json"`
		Pointers []*large                          `connect:"json"`
		Nested   []struct{ Rows }                  `connect:"json"`
		Map      map[string][]large                `connect:"json"`
		Sorted   statemachine.Map[string, []large] `connect:"json"`
		Doc      json.RawMessage                   `connect:"json"`
		Optional optional[[]large]                 `connect:"json"`
	}
	form := httpForm[args](t, jsonform.Input)
	list := func(n int) string { return "[" + strings.Repeat("{},", n) + "{}]" }
	for name, format := range map[string]string{"list": "%s", "pointers": "%s", "nested": `[{"rows":%s}]`, "map": `{"a":%s}`,
		"sorted": `{"a":%s}`, "doc": "%s", "optional": "%s"} {
		for _, count := range []int{10, 3000} {
			body := fmt.Appendf(nil, `{%q:`+format+`}`, name, list(count))
			err := form.ParseJSON(body, reflect.ValueOf(new(args)).Elem())
			isRejected := err != nil && strings.Contains(err.Error(), "too many items")
			if isRejected != (count == 3000 && name != "doc") || err != nil && !isRejected {
				t.Errorf("%s with %d items: %v", name, count, err)
			}
		}
	}

	err := form.ParseFields(url.Values{"map": {`{"a":` + list(3000) + `}`}}, reflect.ValueOf(new(args)).Elem())
	if err == nil {
		t.Error("a query parameter exceeded the budget")
	}
}

// selfMarshaling has fields that would be rejected if encoding/json converted them.
type selfMarshaling struct {
	*Audit
	Link url.URL
}

func (selfMarshaling) MarshalJSON() ([]byte, error) { return nil, errors.ErrUnsupported }

func TestUnsupportedUsesOfTheJSONTag(t *testing.T) {
	type Custom = selfMarshaling
	type Doc = euros // makes the promoted method ambiguous
	for want, v := range map[string]any{
		`two fields have the JSON name "by"`: struct {
			By    string
			Audit `connect:"json"`
		}{},
		`two fields have the JSON name "at"`: struct {
			Audit `connect:"json"`
			At    int
		}{},
		`two fields have the JSON name "At"`: struct {
			Row struct {
				Audit
				At int
			} `connect:"json"`
		}{},
		"embedded pointer": struct {
			*Audit `connect:"json"`
		}{},
		"marshal methods cannot be flattened": struct {
			Row struct {
				Custom `connect:"json"`
				Doc
			}
		}{},
		"binary form of url.URL": struct {
			Links []*url.URL `connect:"json"`
		}{},
		"keys of type bool": struct {
			Set map[bool]int `connect:"json"`
		}{},
		"<nil>": struct {
			Value  selfMarshaling `connect:"json"`
			ID     int            `json:"-" connect:"json"`
			Public string         `json:"id"`
		}{},
	} {
		stored, err := value.Of(reflect.TypeOf(v))
		if err == nil {
			_, err = jsonform.Of(stored).HTTPForm(jsonform.Output)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%T: got %v, want %s", v, err, want)
		}
	}
}

// unprintable can be stored, but has no valid text.
type unprintable int

func (unprintable) MarshalBinary() ([]byte, error) { return nil, nil }
func (*unprintable) UnmarshalBinary([]byte) error  { return nil }
func (unprintable) MarshalText() ([]byte, error)   { return nil, errors.ErrUnsupported }
func (*unprintable) UnmarshalText([]byte) error    { return nil }

func TestAMarshalersErrorIsNeverATaggedValue(t *testing.T) {
	type row struct {
		Value unprintable         `json:",omitempty" connect:"json"`
		Keys  map[unprintable]int `connect:"json"`
	}
	fails := func(r row) (hasFailed bool) {
		defer func() { _, hasFailed = recover().(jsonform.MarshalError) }()
		httpForm[row](t, jsonform.Output).AppendJSON(nil, reflect.ValueOf(&r).Elem())
		return false
	}
	if fails(row{}) || !fails(row{Value: 1}) || !fails(row{Keys: map[unprintable]int{1: 1}}) {
		t.Error("want a failure for exactly the values that are not omitted")
	}
}

func TestTheJSONTagAppliesToAQuery(t *testing.T) {
	type args struct {
		Audit `connect:"json"`
		Price *euros          `connect:"json"`
		Codes []code          `connect:"json"`
		Doc   json.RawMessage `connect:"json"`
		Name  lowered         `connect:"json"`
		Exact json.Number     `connect:"json"`
	}
	form := httpForm[args](t, jsonform.Input)
	for query, want := range map[string]any{
		"price=12&codes=1&codes=2": args{Price: new(euros(1200)), Codes: []code{1, 2}},
		`doc={"a":1}&name=ANN`:     args{Doc: []byte(`{"a":1}`), Name: "ann"},
		"doc=dark&by=null&for=5":   args{Doc: []byte(`"dark"`), Audit: Audit{By: "null", Stamp: Stamp{For: 5}}},
		`doc={"a":1`:               "invalid JSON",
		"exact=1.50":               args{Exact: "1.50"},
		"price=x":                  "cannot unmarshal string",
		"price=true":               "cannot unmarshal bool",
		"price=1&price=2":          "specified 2 times",
		"salt=x":                   "unknown field salt",
	} {
		fields, _ := url.ParseQuery(query)
		var got args
		err := form.ParseFields(fields, reflect.ValueOf(&got).Elem())
		text, wantsError := want.(string)
		if wantsError && !strings.Contains(fmt.Sprint(err), text) || !wantsError && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Errorf("%s: got %+v, %v, want %+v", query, got, err, want)
		}
	}
}

func TestSchemasOfTaggedFields(t *testing.T) {
	type row struct {
		Stamp  `connect:"json"`
		Hash   string `json:"-" connect:"json"`
		Price  euros  `connect:"json"`
		Plain  Audit  `connect:"plain"`
		Tagged Audit  `connect:"json"`
		ID     bool   `json:"-"`
		Public string `json:"id,omitempty"`
	}
	schemas, input := jsonform.NewSchemas(), httpForm[row](t, jsonform.Input)
	schemas.Input(input)
	schemas.Output(httpForm[row](t, jsonform.Output))
	parameters := schemas.Parameters(input)

	document, _ := json.Marshal([]any{schemas.Components, parameters})
	for _, want := range []string{
		`"required":["At","For","Price","plain","Tagged"]`,
		`"required":["stamp","salt","dash"]`,
		`"required":["At","For","-"]`,
		`"Tagged":{"$ref":"#/components/schemas/AuditJSONInput"},"id":{"type":"string"}`,
		`"name":"Price","schema":{"contentMediaType":"application/json"`,
		`{"in":"query","name":"id","schema":{"type":"string"}}]`,
	} {
		if !strings.Contains(string(document), want) {
			t.Errorf("%s is not in %s", want, document)
		}
	}
	if strings.Contains(strings.ToLower(string(document)), "hash") {
		t.Errorf("the hidden field is in %s", document)
	}
}
