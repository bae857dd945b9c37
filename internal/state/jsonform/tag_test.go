package jsonform_test

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/state/jsonform"
)

// negativeIsZero has an IsZero method that differs from the comparison with the zero value.
type negativeIsZero int

func (n *negativeIsZero) IsZero() bool { return *n < 0 }

type taggedPoint struct {
	X int `json:"x"`
}

type taggedFields struct {
	First   string          `json:"first,omitempty"`
	ID      uint64          `json:"id,string"`
	Signed  int8            `json:"signed,omitempty,string"`
	Ratio   float32         `json:"ratio,string"`
	Flag    bool            `json:"flag,string"`
	Text    string          `json:"text,string"`
	Pointer *int64          `json:"pointer,string"`
	Address netip.Addr      `json:"address,omitzero"`
	List    []int           `json:"list,omitempty"`
	Nil     []int           `json:"nil,omitzero"`
	Map     map[string]int  `json:"map,omitempty"`
	Array   [1]int          `json:"array,omitempty"`
	Struct  taggedPoint     `json:"struct,omitempty"`
	Zero    taggedPoint     `json:"zero,omitzero"`
	Method  negativeIsZero  `json:"method,omitzero"`
	Maybe   *negativeIsZero `json:"maybe,omitzero"`
}

func TestTagOptionsAgreeWithEncodingJSON(t *testing.T) {
	typ := typeOf(t, taggedFields{})
	for _, v := range []taggedFields{
		{},
		{List: []int{}, Nil: []int{}, Map: map[string]int{}, Text: "12", Method: -1, Maybe: new(negativeIsZero(-1))},
		{First: "a", ID: 1<<53 + 1, Signed: -3, Ratio: 0.1, Flag: true, Text: `"<é>"`, Pointer: new(int64(0)),
			Address: netip.IPv6Loopback(), List: []int{1}, Map: map[string]int{"a": 1}, Zero: taggedPoint{1}, Maybe: new(negativeIsZero)},
	} {
		want, err := json.Marshal(&v)
		if err != nil {
			t.Fatal(err)
		}
		tree := typ.Tree(reflect.ValueOf(&v).Elem())
		if got := typ.AppendJSON(nil, reflect.ValueOf(&v).Elem()); string(got) != string(want) {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		if n := len(tree.([]jsonform.Member)); n != reflect.TypeOf(v).NumField() {
			t.Errorf("the tree used for RESP has only %d fields", n)
		}
		var got, expected taggedFields
		if err := json.Unmarshal(want, &expected); err != nil {
			t.Fatal(err)
		}
		if err := typ.ParseJSON(want, reflect.ValueOf(&got).Elem()); err != nil || !reflect.DeepEqual(got, expected) {
			t.Errorf("ParseJSON(%s) = %+v, %v; want the result of json.Unmarshal", want, got, err)
		}
	}

	var got taggedFields
	err := typ.ParseJSON([]byte(`{"id":7,"text":"12"}`), reflect.ValueOf(&got).Elem())
	if err != nil || got.ID != 7 || got.Text != "12" {
		t.Errorf("ParseJSON of values without the extra quotes = %+v, %v; want ID 7 and Text 12", got, err)
	}
	for _, bad := range []string{`{"id":"x"}`, `{"id":""}`, `{"id":"1 2"}`, `{"id":"-1"}`, `{"flag":"1"}`, `{"array":["1"]}`} {
		if typ.ParseJSON([]byte(bad), reflect.ValueOf(new(taggedFields)).Elem()) == nil {
			t.Errorf("ParseJSON(%s) succeeded, want an error", bad)
		}
	}
}
