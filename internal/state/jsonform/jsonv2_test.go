package jsonform_test

import (
	"encoding/json"
	"encoding/json/jsontext"
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/value"
)

// Credentials hides its password in JSON.
type Credentials struct{ Name, Password string }

func (c Credentials) MarshalJSONTo(e *jsontext.Encoder) error {
	return e.WriteToken(jsontext.String(c.Name))
}

// priority is a word in JSON.
type priority int

func (priority) MarshalJSONTo(e *jsontext.Encoder) error {
	return e.WriteToken(jsontext.String("high"))
}

func (*priority) UnmarshalJSONFrom(d *jsontext.Decoder) error { return d.SkipValue() }

func TestMethodsOfJSONV2(t *testing.T) {
	type untagged struct {
		User     Credentials
		Priority priority
		Number   json.Number
	}
	type tagged struct {
		User     Credentials `connect:"json"`
		Priority priority    `json:",string" connect:"json"`
	}
	user := Credentials{"ann", "secret"}

	for _, test := range []struct {
		pointer  any
		response string
	}{
		{&untagged{user, 1, "2"}, `{"user":"ann","priority":"high","number":"2"}`},
		{&tagged{user, 1}, `{"User":"ann","Priority":"high"}`},
	} {
		v := reflect.ValueOf(test.pointer).Elem()
		stored, err := value.Of(v.Type())
		if err != nil {
			t.Fatal(err)
		}
		form, err := jsonform.Of(stored).HTTPForm(jsonform.Output)
		if err != nil {
			t.Fatal(err)
		}

		if got := string(form.AppendJSON(nil, v)); got != test.response {
			t.Errorf("%v: got %s, want %s", v.Type(), got, test.response)
		}
	}
}
