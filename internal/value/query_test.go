package value_test

import (
	"bytes"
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
		{query: "from=dHdv", response: page{}, want: args{From: []byte("two")}},
		{query: "from=+/8=", response: page{}, want: args{From: []byte{0xfb, 0xff}}},
		{query: "cursors=YQ==&cursors=Yg==", response: page{}, want: args{Cursors: []*[]byte{{'a'}, {'b'}}}},
		{query: "key:base64=dHdv", response: 0, want: args{Key: []byte("two")}},
		{query: "link=dHdv", response: 0, want: args{Link: &url.URL{Path: "two"}}},

		{query: "from=cmlv", response: page{}, want: args{From: []byte("rio")}},
		{query: "from=5pel", response: page{}, want: args{From: []byte("日")}},
		{query: "from=AAAB", response: page{}, want: args{From: []byte{0, 0, 1}}},

		// A tag disables the heuristic.
		{query: "token=user&start=dHdv", response: page{}, want: args{Token: []byte{0xba, 0xc7, 0xab}, Start: []byte("dHdv")}},
		{query: "start:base64=dHdv", response: page{}, want: args{Start: []byte("two")}},
		{query: "token=two", response: 0, wantErr: "want base64"},

		// Queries of earlier releases.
		{query: "from=user&cursors=Rome&cursors=file&cursors=user/123", response: page{},
			want: args{From: []byte("user"), Cursors: []*[]byte{new([]byte("Rome")), new([]byte("file")), new([]byte("user/123"))}}},
		{query: "from=two&key=user&after=dHdv", response: page{}, want: args{From: []byte("two"), Key: []byte("user"), After: "dHdv"}},
		{query: "from=user", response: 0, want: args{From: []byte("user")}},
		{query: `link="dHdv"`, response: 0, want: args{Link: &url.URL{Path: "two"}}},

		{query: "key:base64=two", response: 0, wantErr: "want base64"},
		{query: "key:base64=dHdv&key=a", response: 0, wantErr: "2 times"},
		{query: "after:base64=dHdv", response: 0, wantErr: "only an argument of type []byte"},
	} {
		fields, _ := url.ParseQuery(c.query)
		var got args
		err := typeOf(t, got).ParseFields(fields, typeOf(t, c.response), value.CursorRule{}, reflect.ValueOf(&got).Elem())
		if c.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("%s: got error %v, want %q", c.query, err, c.wantErr)
			}
		} else if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, %v, want %+v", c.query, got, err, c.want)
		}
	}
}

func TestCursorRules(t *testing.T) {
	type args struct {
		From  [][]byte
		Key   []byte
		Start []byte `connect:"raw"`
		Next  []byte `connect:"base64"`
	}
	fields, _ := url.ParseQuery("from=user&from=dHdv&from=one&from=&key=dHdv&start=dHdv&next=dHdv")
	for form, want := range map[string]struct {
		from, parameter string
		guesses         int
	}{
		"raw":    {"user,dHdv,one,", "from:base64", 0},
		"base64": {"\xba\xc7\xab,two,one,", "from", 0},
		"guess":  {"user,two,one,", "from:base64", 2},
	} {
		var got args
		guesses, of := 0, typeOf(t, got)
		rule := value.CursorRule{Form: form, OnGuess: func(string) { guesses++ }}
		if err := of.ParseFields(fields, of, rule, reflect.ValueOf(&got).Elem()); err != nil {
			t.Fatal(err)
		}
		if from := string(bytes.Join(got.From, []byte(","))); from != want.from || guesses != want.guesses {
			t.Errorf("%s: got %q after %d guesses, want %+v", form, from, guesses, want)
		}
		if string(got.Key) != "dHdv" || string(got.Start) != "dHdv" || string(got.Next) != "two" {
			t.Errorf("%s: the rule affects other fields: %q", form, got)
		}
		for i, name := range []string{want.parameter, "key:base64", "start:base64", "next"} {
			if got := value.NewSchemas().Parameters(of, of, rule)[i]["name"]; got != name {
				t.Errorf("%s: got the OpenAPI parameter %q, want %q", form, got, name)
			}
		}
	}
}
