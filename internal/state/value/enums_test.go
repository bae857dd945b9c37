package value_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// constant is an enum that is stored by name. N selects a release. MarshalText fails for "broken", and panics for a number without a name.
type (
	constant[N constantNames] int32
	constantNames             interface{ names() []string }

	original  struct{}
	inserted  struct{}
	reordered struct{}
	reworded  struct{}
)

func (original) names() []string  { return []string{"new", "paid", "sent", "broken"} }
func (inserted) names() []string  { return []string{"new", "held", "paid", "sent", "broken"} }
func (reordered) names() []string { return []string{"new", "sent", "paid", "broken"} }
func (reworded) names() []string  { return []string{"new", "settled", "shipped", "broken"} }

func (c constant[N]) MarshalText() ([]byte, error) {
	if name := (*new(N)).names()[c]; name != "broken" {
		return []byte(name), nil
	}
	return nil, errors.New("no name")
}

func (c *constant[N]) UnmarshalText(text []byte) error {
	*c = named[N](string(text))
	return nil
}

// named returns the constant with a name in any release.
func named[N constantNames](name string) constant[N] {
	names := (*new(N)).names()
	return constant[N](max(slices.Index(names, name), slices.Index(names, map[string]string{"paid": "settled", "sent": "shipped"}[name])))
}

// amount is a number with a text format. It loses the cents, so a snapshot stores most values without the marshaler.
type amount int64

func (a amount) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "$%d", a/100), nil }

func (a *amount) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), "$%d", (*int64)(a))
	*a *= 100
	return err
}

// label counts the calls of its marshaler.
type label string

var labelsMarshaled int

func (l label) MarshalText() ([]byte, error) {
	labelsMarshaled++
	return []byte(l), nil
}

func (l *label) UnmarshalText(text []byte) error {
	*l = label(text)
	return nil
}

// oneField is a state with one field, and both is a row with two.
type (
	oneField[T any] struct{ Field T }
	both[A, B any]  struct {
		A A
		B B
	}
)

func in[T any](field T) any                { return &oneField[T]{field} }
func bothOf[A, B any](a A, b B) both[A, B] { return both[A, B]{a, b} }

func sortedOf[K cmp.Ordered, V any](entries map[K]V) (m statemachine.Map[K, V]) {
	for key, elem := range entries {
		m.Set(key, elem)
	}
	return m
}

func numbered[K ~int64, V any](count int, elem V) map[K]V {
	m := map[K]V{}
	for i := range count {
		m[K(100*i)] = elem
	}
	return m
}

// byStatus returns a map with two constants as keys.
func byStatus[N constantNames, V any](paid, sent V) map[constant[N]]V {
	return map[constant[N]]V{named[N]("paid"): paid, named[N]("sent"): sent}
}

func typeAndValue(t testing.TB, pointer any) (*value.Type, reflect.Value) {
	t.Helper()
	v := reflect.ValueOf(pointer).Elem()
	of, err := value.Of(v.Type())
	if err != nil {
		t.Fatal(err)
	}
	return of, v
}

// enumDigestsDiffer compares two states of the same form, as different binaries do.
func enumDigestsDiffer(t *testing.T, sum value.DigestFunc, a, b any) bool {
	t.Helper()
	x, y := sum(typeAndValue(t, a)), sum(typeAndValue(t, b))
	if len(x.Enums[0]) == 0 || len(y.Enums[0]) == 0 {
		t.Fatalf("a %T or a %T has no enum checksums", a, b)
	}
	return value.EnumsDiffer(x.Enums[0], y.Enums[0])
}

// sharedRowsDiffer compares the rows of two states, as different binaries do. The second has two peers.
func sharedRowsDiffer(t *testing.T, a, b any, isOnDisk bool) bool {
	t.Helper()
	typeA, stateA := typeAndValue(t, a)
	typeB, stateB := typeAndValue(t, b)
	x := typeA.Rows(stateA, 1, value.RowsWorkMax, isOnDisk, typeB.Structure())
	y := typeB.Rows(stateB, 1, value.RowsWorkMax, false, typeA.Structure(), typeA.Structure())
	if len(x.Rows) == 0 || len(x.Rows) != len(y.Rows) {
		t.Fatalf("a %T has rows for %d fields, and a %T for %d", a, len(x.Rows), b, len(y.Rows))
	}

	for i := range x.Rows {
		if value.RowsDiffer(x.Rows[i], y.Rows[i]) || value.EnumsDiffer(x.Enums[i], y.Enums[i]) {
			return true
		}
	}
	return false
}

func TestCorrectChangesOfEnumsAreNotReported(t *testing.T) {
	sent, renumbered, renamed := named[original]("sent"), named[inserted]("sent"), named[reworded]("sent")
	otherSent := named[reordered]("sent")
	rowsOfMaps := func(row any) any {
		rows := reflect.MakeSlice(reflect.SliceOf(reflect.TypeOf(row)), 3000, 3000)
		for i := range rows.Len() {
			rows.Index(i).Set(reflect.ValueOf(row))
		}
		state := reflect.New(rows.Type())
		state.Elem().Set(rows)
		return state.Interface()
	}
	wide := func(n int) [3]both[int, int] { return [3]both[int, int]{2: {n, n}} }

	for name, states := range map[string][2]any{
		"renumbered":                      {in(sent), in(renumbered)},
		"renamed":                         {in(sent), in(renamed)},
		"no struct":                       {new(sent), new(renumbered)},
		"in a slice":                      {in([]constant[original]{0, sent}), in([]constant[inserted]{0, renumbered})},
		"in many rows":                    {in(sortedOf(numbered[int64](5000, &sent))), in(sortedOf(numbered[int64](5000, &renumbered)))},
		"one renumbered, another renamed": {in(bothOf(otherSent, sent)), in(bothOf(renumbered, renamed))},
		"renumbered keys":                 {in(byStatus[original](1, 2)), in(byStatus[inserted](1, 2))},
		"renamed keys":                    {in(byStatus[original](1, 2)), in(byStatus[reworded](1, 2))},
		"in struct keys": {
			in(map[both[int, constant[original]]]int{{1, sent}: 2}), in(map[both[int, constant[inserted]]]int{{1, renumbered}: 2})},
		"reordered keys of a Map": {in(sortedOf(byStatus[original](1, 2))), in(sortedOf(byStatus[reordered](1, 2)))},
		"reordered keys in sampled Maps": {
			rowsOfMaps(sortedOf(byStatus[original](wide(1), wide(2)))), rowsOfMaps(sortedOf(byStatus[reordered](wide(1), wide(2))))},
		"renumbered keys, renamed elements": {in(byStatus[reordered](sent, 0)), in(byStatus[inserted](renamed, 0))},
		"renamed keys, renumbered elements": {in(byStatus[original](otherSent, 0)), in(byStatus[reworded](renumbered, 0))},
		"marshaler fails":                   {in(bothOf(sent, named[original]("broken"))), in(bothOf(renumbered, named[inserted]("broken")))},
		"marshaler panics":                  {in(bothOf(sent, constant[original](8))), in(bothOf(renumbered, constant[inserted](9)))},
		"array of enums":                    {in(route{1, 2}), in(route{1, 3})},
	} {
		a, b := states[0], states[1]
		byDigest, bySample := enumDigestsDiffer(t, (*value.Type).DigestEnums, a, b), enumDigestsDiffer(t, (*value.Type).SampleEnums, a, b)
		if byRows := sharedRowsDiffer(t, a, b, false); byDigest || bySample || byRows {
			t.Errorf("%s: the digests differ: %t, the samples: %t, the rows: %t", name, byDigest, bySample, byRows)
		}
	}
}

func TestWrongValuesOfEnumsAreReported(t *testing.T) {
	type amounts = map[string]amount
	paid, sent := named[original]("paid"), named[original]("sent")
	lastIs := func(last amount) any {
		m := sortedOf(numbered[amount](50_000, amount(300)))
		m.Set(1<<40, last)
		return in(m)
	}

	for name, states := range map[string][2]any{
		"number":                        {in(amount(300)), in(amount(500))},
		"no struct":                     {new(amount(300)), new(amount(500))},
		"part that the marshaler omits": {in(amount(301)), in(amount(302))},
		"string":                        {in(label("a")), in(label("b"))},
		"long string":                   {in(label(strings.Repeat("a", 300))), in(label(strings.Repeat("b", 300)))},
		"constant":                      {in(paid), in(sent)},
		"constant, renumbered":          {in(paid), in(named[inserted]("sent"))},
		"next to a renumbered enum":     {in(bothOf(sent, 3)), in(bothOf(named[inserted]("sent"), 5))},
		"next to a failing marshaler":   {in(bothOf(constant[original](9), paid)), in(bothOf(constant[original](9), sent))},
		"swapped fields":                {in(bothOf(paid, sent)), in(bothOf(sent, paid))},
		"swapped elements":              {in([]amount{300, 500}), in([]amount{500, 300})},
		"swapped between keys":          {in(amounts{"ann": 300, "bob": 500}), in(amounts{"ann": 500, "bob": 300})},
		"swapped between maps":          {in([]amounts{{"ann": 300}, {"ann": 500}}), in([]amounts{{"ann": 500}, {"ann": 300}})},
		"swapped between enum keys":     {in(byStatus[original, amount](300, 500)), in(byStatus[original, amount](500, 300))},
		"numbers between enum keys":     {in(byStatus[original](1, 2)), in(byStatus[inserted](2, 1))},
		"enum key":                      {in(map[constant[original]]int{paid: 1}), in(map[constant[original]]int{sent: 1})},
		"Map with enum keys":            {in(sortedOf(byStatus[original](1, 2))), in(sortedOf(byStatus[original](2, 1)))},
		"large Map with IDs as keys":    {lastIs(300), lastIs(500)},
	} {
		a, b := states[0], states[1]
		byDigest, bySample := enumDigestsDiffer(t, (*value.Type).DigestEnums, a, b), enumDigestsDiffer(t, (*value.Type).SampleEnums, a, b)
		if byRows := sharedRowsDiffer(t, a, b, false); !byDigest || !bySample || !byRows {
			t.Errorf("%s: the digests differ: %t, the samples: %t, the rows: %t", name, byDigest, bySample, byRows)
		}
	}
}

// A state that is small enough for a full digest is also compared in full between binaries.
func TestOneWrongEnumInASmallStateIsReported(t *testing.T) {
	correct := numbered[int64](6500, bothOf(1, amount(300)))
	wrong := maps.Clone(correct)
	wrong[4200] = bothOf(1, amount(500))
	if !enumDigestsDiffer(t, (*value.Type).DigestEnums, in(correct), in(wrong)) {
		t.Error("the digests are equal")
	}
}

func TestEnumsAreMarshaledOnlyForAnotherBinary(t *testing.T) {
	of, state := typeAndValue(t, in(numbered[int64](100, label("a"))))
	labelsMarshaled = 0
	of.Digest(state)
	of.Sample(state)
	of.Rows(state, 1, value.RowsWorkMax, false)

	of, state = typeAndValue(t, in(label(strings.Repeat("long", 100))))
	of.DigestEnums(state)
	if labelsMarshaled != 0 {
		t.Errorf("got %d calls of the marshaler, want 0", labelsMarshaled)
	}
}

// Enum checksums count toward the work, and leave the other checksums of the rows as release 0.12 expects them.
func TestRowsWithEnums(t *testing.T) {
	row := bothOf(bothOf(amount(300), label("a")), byStatus[original](1, 2))
	of, state := typeAndValue(t, in(sortedOf(numbered[int64](5000, row))))
	d := of.Rows(state, 1, value.RowsWorkMax, false, of.Structure())
	if size := len(d.Rows[0]) + len(d.Enums[0]); d.Work > 70_000 || size > d.Work/value.WorkPerRowByte {
		t.Errorf("%d bytes and a work of %d", size, d.Work)
	}
	if plain := of.Rows(state, 1, value.RowsWorkMax, false).Rows[0]; !slices.Equal(d.Rows[0], plain[:len(d.Rows[0])]) {
		t.Error("the rows depend on whether enums are compared")
	}
}

func TestEnumsDifferAcceptsAnyBytes(t *testing.T) {
	of, state := typeAndValue(t, in(bothOf(amount(1), label("a"))))
	enums := of.DigestEnums(state).Enums[0]
	for n := range len(enums) {
		if value.EnumsDiffer(enums, enums[:n]) || value.EnumsDiffer(enums[:n], enums) {
			t.Errorf("the first %d bytes of the checksums differ from them", n)
		}
	}
}

// BenchmarkDigestEnums measures how long a full digest blocks commands, with and without another binary.
func BenchmarkDigestEnums(b *testing.B) {
	of, state := typeAndValue(b, in(sortedOf(numbered[int64](6500, both[amount, constant[original]]{300, 1}))))
	for name, sum := range map[string]value.DigestFunc{"Digest": (*value.Type).Digest, "DigestEnums": (*value.Type).DigestEnums} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				sum(of, state)
			}
		})
	}
}
