package jsonform_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/statemachine"
)

// decimal has a text form, and the same string in JSON.
type decimal struct{ Digits string }

func (d decimal) MarshalText() ([]byte, error)     { return []byte(d.Digits), nil }
func (d *decimal) UnmarshalText(text []byte) error { d.Digits = string(text); return nil }
func (d decimal) MarshalJSON() ([]byte, error)     { return json.Marshal(d.Digits) }
func (d *decimal) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, &d.Digits) }

// price is cents as text, and reads euros from a JSON string. Both agree on the zero value.
type price int

func (p price) MarshalText() ([]byte, error) { return []byte(strconv.Itoa(int(p))), nil }

func (p *price) UnmarshalText(text []byte) error {
	_, err := fmt.Sscan(string(text), (*int)(p))
	return err
}

func (p *price) UnmarshalJSON(text []byte) error {
	_, err := fmt.Sscanf(string(text), `"%d"`, (*int)(p))
	*p *= 100
	return err
}

// rank is a name as text, and a number in JSON. Its zero value has neither form.
type rank int

func (r rank) MarshalText() ([]byte, error) {
	if r != 1 {
		return nil, errors.New("invalid rank")
	}
	return []byte("first"), nil
}

func (r *rank) UnmarshalText(text []byte) error {
	if string(text) != "first" {
		return errors.New("invalid rank")
	}
	*r = 1
	return nil
}

func (r rank) MarshalJSON() ([]byte, error) {
	_, err := r.MarshalText()
	return []byte(strconv.Itoa(int(r))), err
}

func (r *rank) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, (*int)(r)) }

// namedRank is like rank, but has its name in JSON too.
type namedRank int

func (r namedRank) MarshalText() ([]byte, error)     { return rank(r).MarshalText() }
func (r *namedRank) UnmarshalText(text []byte) error { return (*rank)(r).UnmarshalText(text) }

func (r *namedRank) UnmarshalJSON(text []byte) error {
	return r.UnmarshalText(bytes.Trim(text, `"`))
}

// boxedRank has the methods of a rank, but no sample is valid for it.
type boxedRank struct{ Rank rank }

func (r boxedRank) MarshalText() ([]byte, error)     { return r.Rank.MarshalText() }
func (r *boxedRank) UnmarshalText(text []byte) error { return r.Rank.UnmarshalText(text) }
func (r *boxedRank) UnmarshalJSON(text []byte) error { return r.Rank.UnmarshalJSON(text) }

// Masked is embedded in the next types. Only the first two inherit its method.
type Masked struct{ Secret string }

func (Masked) MarshalJSON() ([]byte, error) { return []byte(`"***"`), nil }

type (
	Inheriting struct {
		Masked
		Greeting string
	}
	wrapsInheriting struct{ *Inheriting }
	overriding      struct {
		Masked
		Greeting string
	}
	overridingByPointer[T any] struct {
		Masked
		Greeting T
	}
	overridingMap struct {
		statemachine.Map[string, int]
		Secret string
	}
)

func (o overriding) MarshalJSON() ([]byte, error)              { return json.Marshal(o.Greeting) }
func (o *overridingByPointer[T]) MarshalJSON() ([]byte, error) { return json.Marshal(o.Greeting) }
func (overridingMap) MarshalJSON() ([]byte, error)             { return []byte(`"own"`), nil }

// cached has a binary form, and a hidden field deep inside.
type cached struct{ Rows []*Audit }

func (cached) MarshalBinary() ([]byte, error) { return nil, nil }
func (*cached) UnmarshalBinary([]byte) error  { return nil }

// served returns the JSON of a response, or the error that replaces it.
func served(t *testing.T, response any, isRedis bool) (text string) {
	t.Helper()
	v := reflect.New(reflect.TypeOf(response)).Elem()
	v.Set(reflect.ValueOf(response))
	form, err := typeOf(t, response).HTTPForm(jsonform.Output)
	if isRedis {
		form, err = typeOf(t, response).RedisForm(), nil
	}
	if err != nil {
		return "rejected: " + err.Error()
	}

	defer func() {
		if err := recover(); err != nil {
			text = "failed: " + err.(jsonform.MarshalError).Error()
		}
	}()
	return string(form.AppendJSON(nil, v))
}

func TestTypesWithoutASafeFormAreRejected(t *testing.T) {
	type row struct {
		Name string
		Hash string `json:"-"`
	}
	type twice struct {
		Name  string `json:"title"`
		Title string
	}
	for _, c := range []struct {
		response any
		want     string
	}{
		{twice{}, `two fields have the JSON name "title"`},
		{map[row]int{}, "a key or binary form"},
		{map[[1]struct{ Row row }]int{}, "a key or binary form"},
		{map[struct{ Card redacted }]int{}, "a key or binary form"},
		{[]cached{}, "a key or binary form"},
		{Inheriting{}, "inherits the methods"},
		{wrapsInheriting{}, "inherits the methods"},

		{struct{ Masked }{}, `"***"`},
		{overriding{Greeting: "hi"}, `"hi"`},
		{overridingByPointer[int]{Greeting: 7}, `7`},
		{overridingMap{}, `"own"`},
		{struct {
			Change  decimal `json:"p"`
			Percent decimal `json:"P"`
		}{decimal{"1"}, decimal{"2"}}, `{"p":"1","P":"2"}`},
		{struct {
			Rows map[row]int `connect:"plain"`
		}{map[row]int{{"a", "b"}: 1}}, `{"rows":{"{\"name\":\"a\",\"hash\":\"b\"}":1}}`},
	} {
		got := served(t, c.response, false)
		if got != c.want && !(strings.Contains(c.want, " ") && strings.Contains(got, c.want)) {
			t.Errorf("%T: got %s, want %s", c.response, got, c.want)
		}
	}
}

func TestNoTextStandsForSomethingElse(t *testing.T) {
	type tagged struct {
		Rows []map[string]int `connect:"json"`
	}
	type key struct{ Name string }
	var sorted statemachine.Map[string, int]
	sorted.Set("a\xfe", 1)
	sorted.Set("a\xff", 2)
	equal := map[string]int{"\xff": 1, "\ufffd": 2}

	for _, c := range []struct {
		response               any
		failsJSON, failsInRESP bool
	}{
		{unprintable(1), true, true},
		{map[struct{ V unprintable }]int{{1}: 1}, true, true},
		{unprintable(0), false, false},
		{equal, true, false},
		{sorted, true, false},
		{map[string]struct{}{"\xfe": {}, "\xff": {}}, true, false},
		{tagged{[]map[string]int{equal}}, true, false},
		{map[key]int{{"\xfe"}: 1, {"\xff"}: 2}, true, true},
		{map[string]int{"\xff": 1, "\xff\xff": 2, `\ufffd`: 3}, false, false},
		{json.RawMessage(`{"\ufffd":1,"\ufffd":2}`), false, false},
	} {
		for isRedis, want := range map[bool]bool{false: c.failsJSON, true: c.failsInRESP} {
			got := served(t, c.response, isRedis)
			if strings.HasPrefix(got, "failed") != want || !want && strings.Contains(got, "unsupported") {
				t.Errorf("%#v, RESP %v: got %s, want a failure: %v", c.response, isRedis, got, want)
			}
		}
	}
}

func TestClientLayoutShowsChangedForms(t *testing.T) {
	type before struct {
		Price euros           `connect:"plain"`
		Keys  map[lowered]int `connect:"plain"`
		Hash  string
		Same  decimal `connect:"plain"`
	}
	type after struct {
		Price euros
		Keys  map[lowered]int
		Hash  string `json:"-"`
		Same  decimal
	}
	old, next := typeOf(t, before{}).ClientLayout(jsonform.Input), typeOf(t, after{}).ClientLayout(jsonform.Input)
	if got := typediff.CompareForClients(old, next, false).Breaking; len(got) != 3 {
		t.Errorf("got %q, want a change for each of the first three fields", got)
	}
}

func TestClientLayoutMarksMethodsThatDifferFromTheTextForm(t *testing.T) {
	for example, want := range map[any]bool{price(0): true, rank(0): true, boxedRank{}: true, namedRank(0): false} {
		if got := typeOf(t, example).ClientLayout(jsonform.Input)[0].JSONForm; (got == "json") != want {
			t.Errorf("%T has the form %q", example, got)
		}
	}
}

func TestATextFormInAURLIsNeverJSON(t *testing.T) {
	for _, text := range []string{"null", `"4"`, "4.50"} {
		var got struct{ Amount decimal }
		v := reflect.ValueOf(&got).Elem()
		err := httpFormOf(t, v.Type(), jsonform.Input).ParseFields(url.Values{"amount": {text}}, v)
		if err != nil || got.Amount.Digits != text {
			t.Errorf("%s: got %+v, %v", text, got, err)
		}
	}
}
