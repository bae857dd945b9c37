package value_test

import (
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/value"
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
	type page struct {
		Parent *page
		Next   []byte
	}
	for _, c := range []struct {
		query    string
		response any
		want     args
		wantErr  string
	}{
		{query: "from:base64=+/8=", response: page{}, want: args{From: []byte{0xfb, 0xff}}},
		{query: "cursors:base64=YQ==&cursors:base64=Yg==", response: page{}, want: args{Cursors: []*[]byte{{'a'}, {'b'}}}},
		{query: "key:base64=dHdv", response: 0, want: args{Key: []byte("two")}},
		{query: "link=dHdv", response: 0, want: args{Link: &url.URL{Path: "two"}}},

		{query: "from=dHdv", response: page{}, wantErr: `connect:"base64"`},
		{query: "from=user", response: page{}, wantErr: `from = "user" could be raw text or base64`},
		{query: "cursors=two&cursors=+/8=", response: page{}, wantErr: "cursors:base64"},

		// A tag selects the form.
		{query: "token=user&start=dHdv", response: page{}, want: args{Token: []byte{0xba, 0xc7, 0xab}, Start: []byte("dHdv")}},
		{query: "start:base64=dHdv", response: page{}, want: args{Start: []byte("two")}},
		{query: "token=two", response: 0, wantErr: "want base64"},

		// These have only one reading.
		{query: "from=two&key=user&after=dHdv", response: page{}, want: args{From: []byte("two"), Key: []byte("user"), After: "dHdv"}},
		{query: "from=user", response: 0, want: args{From: []byte("user")}},
		{query: `link="dHdv"`, response: 0, want: args{Link: &url.URL{Path: "two"}}},

		{query: "key:base64=two", response: 0, wantErr: "want base64"},
		{query: "key:base64=dHdv&key=a", response: 0, wantErr: "2 times"},
		{query: "after:base64=dHdv", response: 0, wantErr: "only an argument of type []byte"},
	} {
		fields, _ := url.ParseQuery(c.query)
		var got args
		err := typeOf(t, got).ParseFields(fields, typeOf(t, c.response), reflect.ValueOf(&got).Elem())
		if c.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("%s: got error %v, want %q", c.query, err, c.wantErr)
			}
		} else if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, %v, want %+v", c.query, got, err, c.want)
		}
	}
}

func TestTagsSelectTheFormOfACursor(t *testing.T) {
	var got struct {
		Key   []byte
		Start []byte `connect:"raw"`
		Next  []byte `connect:"base64"`
	}
	of := typeOf(t, got)
	fields, _ := url.ParseQuery("key=dHdv&start=dHdv&next=dHdv")
	if err := of.ParseFields(fields, of, reflect.ValueOf(&got).Elem()); err != nil {
		t.Fatal(err)
	}
	if string(got.Key) != "dHdv" || string(got.Start) != "dHdv" || string(got.Next) != "two" {
		t.Errorf("got %q, want only the last field decoded", got)
	}

	for i, name := range []string{"key:base64", "start:base64", "next"} {
		if got := value.NewSchemas().Parameters(of)[i]["name"]; got != name {
			t.Errorf("got the OpenAPI parameter %q, want %q", got, name)
		}
	}
}
