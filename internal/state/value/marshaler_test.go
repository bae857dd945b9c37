package value_test

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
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

// A zero value that UnmarshalText rejects round-trips in states and responses, but is rejected in arguments.
func TestZeroRejectedByUnmarshal(t *testing.T) {
	type alarm struct {
		Level level
		Count int
	}
	of, want := typeOf(t, alarm{}), alarm{Count: 1}
	var state bytes.Buffer
	response, err := of.Append(nil, reflect.ValueOf(&want).Elem())
	if err = errors.Join(err, of.Write(&state, reflect.ValueOf(&want).Elem())); err != nil {
		t.Fatal(err)
	}
	for name, read := range map[string]func(v reflect.Value) error{
		"a state": func(v reflect.Value) error {
			v.Field(0).SetInt(2) // the initial value in a new state
			return of.Read(&state, v)
		},
		"a response": func(v reflect.Value) error { return of.ParseKnown(response, v) },
	} {
		var got alarm
		if err := read(reflect.ValueOf(&got).Elem()); err != nil || got != want {
			t.Errorf("%s: %v, %v, want %v", name, got, err, want)
		}
	}
	var got alarm
	if err := of.Parse(response, reflect.ValueOf(&got).Elem()); err == nil {
		t.Error("Parse accepted arguments without a level")
	}
}

// tags is a set whose map is allocated by UnmarshalText.
type tags struct{ names map[string]bool }

func (l tags) MarshalText() ([]byte, error) {
	return []byte(strings.Join(slices.Sorted(maps.Keys(l.names)), " ")), nil
}

func (l *tags) UnmarshalText(text []byte) error {
	l.names = map[string]bool{}
	for name := range strings.FieldsSeq(string(text)) {
		l.names[name] = true
	}
	return nil
}

// An empty set must round-trip at the end of a struct, where zero fields are omitted.
func TestTrailingEmptyMarshalerRoundTrips(t *testing.T) {
	type note struct {
		Text   string
		Labels [1]tags
	}
	of, none := typeOf(t, []note{}), [1]tags{{map[string]bool{}}}
	want := []note{{Text: "a", Labels: none}, {Labels: none}}
	var state bytes.Buffer
	encoded, err := of.Append(nil, reflect.ValueOf(&want).Elem())
	if err = errors.Join(err, of.Write(&state, reflect.ValueOf(&want).Elem())); err != nil {
		t.Fatal(err)
	}
	for name, read := range map[string]func(v reflect.Value) error{
		"a state":   func(v reflect.Value) error { return of.Read(&state, v) },
		"arguments": func(v reflect.Value) error { return of.Parse(encoded, v) },
	} {
		var got []note
		if err := read(reflect.ValueOf(&got).Elem()); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v, %v, want %v", name, got, err, want)
		}
	}
}

// An embedded time decodes identically on machines in different time zones.
func TestEmbeddedTimeIgnoresLocalZone(t *testing.T) {
	type due struct{ time.Time }
	original := time.Local
	defer func() { time.Local = original }()
	berlin := time.FixedZone("CET", 3600)
	for _, zone := range []*time.Location{berlin, time.UTC, time.FixedZone("", 0)} {
		of, want := typeOf(t, due{}), due{time.Date(2026, 1, 1, 12, 0, 0, 0, zone)}
		encoded, err := of.Append(nil, reflect.ValueOf(&want).Elem())
		if err != nil {
			t.Fatal(err)
		}
		var texts [2]string
		for i, local := range []*time.Location{berlin, time.FixedZone("UTC", 0)} {
			time.Local = local
			var got due
			if err := of.Parse(encoded, reflect.ValueOf(&got).Elem()); err != nil || !got.Equal(want.Time) {
				t.Errorf("got %v, %v, want %v", got, err, want)
			}
			texts[i] = got.String()
		}
		if texts[0] != texts[1] {
			t.Errorf("decoded %s in one time zone and %s in another", texts[0], texts[1])
		}
	}
}

// Decoding allocates a new value for an embedded pointer.
func TestEmbeddedPointers(t *testing.T) {
	type amount struct{ *big.Int }
	type account struct{ Limit, Total amount }
	of, want := typeOf(t, account{}), account{Total: amount{big.NewInt(5)}}
	var state bytes.Buffer
	if err := of.Write(&state, reflect.ValueOf(&want).Elem()); err != nil {
		t.Fatal(err)
	}
	var got account
	if err := of.Read(&state, reflect.ValueOf(&got).Elem()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	encoded, err := of.Append(nil, reflect.ValueOf(&want).Elem())
	if err != nil {
		t.Fatal(err)
	}
	if err := of.Parse(encoded, reflect.ValueOf(new(account)).Elem()); err == nil {
		t.Error("Parse accepted arguments without a limit")
	}
}

// Write fails if a type cannot unmarshal its own output.
func TestWriteRejectsUndecodableState(t *testing.T) {
	for _, state := range []any{
		map[string]port{"a": 1, "b": 100_000},
		map[port]string{1: "a", 100_000: "b"},
	} {
		v := reflect.New(reflect.TypeOf(state)).Elem()
		v.Set(reflect.ValueOf(state))
		if err := typeOf(t, state).Write(io.Discard, v); err == nil || !strings.Contains(err.Error(), `does not read "100000"`) {
			t.Errorf("Write(%v) = %v, want an error that quotes the value", state, err)
		}
	}
}

// port marshals any number, but unmarshals only valid port numbers.
type port int

func (p port) MarshalText() ([]byte, error) { return strconv.AppendInt(nil, int64(p), 10), nil }

func (p *port) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 10, 16)
	*p = port(n)
	return err
}

// strict fails to marshal its zero value.
type strict int

func (s strict) MarshalText() ([]byte, error) {
	if s == 0 {
		return nil, errors.New("no name for 0")
	}
	return []byte{byte('0' + s)}, nil
}

func (s *strict) UnmarshalText(text []byte) error { *s = strict(text[0] - '0'); return nil }

// A zero value round-trips in a state even if its marshaler fails or panics.
func TestZeroRejectedByMarshal(t *testing.T) {
	type due struct{ *time.Time }
	type task struct {
		Level strict
		Due   due
		Name  string
	}
	want := []task{{Name: "a"}, {2, due{new(time.Unix(5, 0).UTC())}, "b"}}
	var state bytes.Buffer
	if err := typeOf(t, want).Write(&state, reflect.ValueOf(&want).Elem()); err != nil {
		t.Fatal(err)
	}
	got := []task{{Level: 3}}
	if err := typeOf(t, want).Read(&state, reflect.ValueOf(&got).Elem()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

// ranking needs its order function to be set before it is unmarshaled.
type ranking struct {
	names []string
	order func(a, b string) int
}

func (r ranking) MarshalText() ([]byte, error) { return []byte(strings.Join(r.names, " ")), nil }

func (r *ranking) UnmarshalText(text []byte) error {
	r.names = slices.SortedFunc(strings.FieldsSeq(string(text)), r.order)
	return nil
}

// Read decodes into the initial state, which supports types that cannot be unmarshaled into a zero value.
func TestReadUsesInitialState(t *testing.T) {
	type service struct{ Best ranking }
	of, want := typeOf(t, service{}), service{ranking{[]string{"b", "a"}, func(a, b string) int { return strings.Compare(b, a) }}}
	var state bytes.Buffer
	if err := of.Write(&state, reflect.ValueOf(&want).Elem()); err != nil {
		t.Fatal(err)
	}
	got := service{ranking{order: want.Best.order}}
	if err := of.Read(&state, reflect.ValueOf(&got).Elem()); err != nil || !slices.Equal(got.Best.names, want.Best.names) {
		t.Errorf("got %v, %v, want %v", got.Best.names, err, want.Best.names)
	}
}
