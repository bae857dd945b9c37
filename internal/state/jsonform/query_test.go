package jsonform_test

import (
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/jsonform"
)

func TestBytesInAQueryString(t *testing.T) {
	type args struct {
		From, Key []byte
		Cursors   []*[]byte
		After     string
		Link      *url.URL // has MarshalBinary
		Token     []byte   `connect:"base64"`
		Start     []byte   `connect:"raw"`
	}
	for _, c := range []struct {
		query   string
		want    args
		wantErr string
	}{
		{query: "from:base64=+/8=", want: args{From: []byte{0xfb, 0xff}}},
		{query: "cursors:base64=YQ==&cursors:base64=Yg==", want: args{Cursors: []*[]byte{{'a'}, {'b'}}}},
		{query: "key:base64=dHdv", want: args{Key: []byte("two")}},
		{query: "link=dHdv", want: args{Link: &url.URL{Path: "two"}}},

		// Without a tag or the suffix, neither the name nor the value selects a form.
		{query: "from=dHdv", wantErr: `from:base64, or declare it as a field with the tag connect:"base64" or connect:"raw"`},
		{query: "key=two", wantErr: "key is a []byte, which could be raw text or base64"},
		{query: "key=", wantErr: "key:base64"},
		{query: "cursors=two&cursors=+/8=", wantErr: "cursors:base64"},

		// A tag selects the form.
		{query: "token=user&start=dHdv", want: args{Token: []byte{0xba, 0xc7, 0xab}, Start: []byte("dHdv")}},
		{query: "start:base64=dHdv", want: args{Start: []byte("two")}},
		{query: "token=two", wantErr: "want base64"},

		// These have only one reading.
		{query: "after=dHdv", want: args{After: "dHdv"}},
		{query: `link="dHdv"`, want: args{Link: &url.URL{Path: "two"}}},

		{query: "key:base64=two", wantErr: "want base64"},
		{query: "start:base64=dHdv&start=a", wantErr: "2 times"},
		{query: "after:base64=dHdv", wantErr: "only an argument of type []byte"},
	} {
		fields, _ := url.ParseQuery(c.query)
		var got args
		err := typeOf(t, got).ParseFields(fields, reflect.ValueOf(&got).Elem())
		if c.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("%s: got error %v, want %q", c.query, err, c.wantErr)
			}
		} else if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, %v, want %+v", c.query, got, err, c.want)
		}
	}
}

func TestTagsSelectTheFormOfBytes(t *testing.T) {
	var got struct {
		Key   []byte
		Start []byte `connect:"raw"`
		Next  []byte `connect:"base64"`
	}
	of := typeOf(t, got)
	fields, _ := url.ParseQuery("key:base64=dHdv&start=dHdv&next=dHdv")
	if err := of.ParseFields(fields, reflect.ValueOf(&got).Elem()); err != nil {
		t.Fatal(err)
	}
	if string(got.Key) != "two" || string(got.Start) != "dHdv" || string(got.Next) != "two" {
		t.Errorf("got %q, want only Start as it was sent", got)
	}

	for i, name := range []string{"key:base64", "start:base64", "next"} {
		if got := jsonform.NewSchemas().Parameters(of)[i]["name"]; got != name {
			t.Errorf("got the OpenAPI parameter %q, want %q", got, name)
		}
	}
}
