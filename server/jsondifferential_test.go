package server_test

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand"
	"net/http"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"testing/quick"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// cents is a number of euros in JSON.
type cents int32

func (c cents) MarshalJSON() ([]byte, error) { return json.Marshal(float64(c) / 100) }

func (c *cents) UnmarshalJSON(text []byte) error {
	var euros float64
	err := json.Unmarshal(text, &euros)
	*c = cents(math.Round(euros * 100))
	return err
}

// Each of these types has only one method.
type (
	maskedCard string
	lowerEmail string
	maskedUser struct {
		Name     string `json:"name"`
		Password secret `json:"password"`
	}
	defaultOrder struct {
		Count int8 `json:"count,omitempty"`
	}
)

func (maskedCard) MarshalText() ([]byte, error)   { return []byte("***"), nil }
func (u maskedUser) MarshalJSON() ([]byte, error) { return json.Marshal([]string{"masked", u.Name}) }

func (e *lowerEmail) UnmarshalText(text []byte) error {
	*e = lowerEmail(strings.ToLower(string(text)))
	return nil
}

func (o *defaultOrder) UnmarshalJSON(text []byte) error {
	type fields defaultOrder
	o.Count = 1
	return json.Unmarshal(text, (*fields)(o))
}

// digit is a byte with methods, so a slice of it is no base64.
type digit uint8

func (d digit) MarshalJSON() ([]byte, error)     { return json.Marshal(int(d)) }
func (d *digit) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, (*uint8)(d)) }

// secret must never occur in a response.
type secret string

func (secret) Generate(*rand.Rand, int) reflect.Value { return reflect.ValueOf(secret("s3cret")) }

type document struct {
	Raw json.RawMessage `json:"raw,omitempty"`
}

func (document) Generate(r *rand.Rand, _ int) reflect.Value {
	texts := []string{``, `null`, `"dark"`, `{"b":1e300,"a":[true,{}]}`}
	return reflect.ValueOf(document{append(json.RawMessage(nil), texts[r.Intn(len(texts))]...)})
}

// places has a T in every kind of place. It avoids the differences that package httpapi documents.
type places[T any] struct {
	Value   T                `json:"value"`
	Pointer *T               `json:"pointer"`
	Sparse  *T               `json:"sparse,omitempty"`
	Zero    T                `json:"zero,omitzero"`
	List    []T              `json:"list"`
	Grid    [][2]*T          `json:"grid"`
	ByName  map[string]T     `json:"by_name"`
	ByEmail map[lowerEmail]T `json:"by_email"`
	ByID    map[int8][]T     `json:"by_id"`
	ID      int64            `json:"id,string"`
	Tagged  T                `connect:"json"`
	Hash    secret           `json:"-"`
	Rows    []struct {
		Value   T    `json:"value"`
		IsAdmin bool `json:"-"`
	} `json:"rows"`
}

// fillSmall sets v to a random value. Package quick would make large lists at every level.
func fillSmall(r *rand.Rand, v reflect.Value) {
	_, hasGenerator := v.Interface().(quick.Generator)
	switch kind := v.Kind(); {
	case hasGenerator && kind != reflect.Pointer, kind <= reflect.Float64:
		generated, _ := quick.Value(v.Type(), r)
		v.Set(generated)
	case r.Intn(5) == 0:
	case kind == reflect.String:
		v.SetString([]string{"a", "Bé", `<"\`, "12"}[r.Intn(4)])
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillSmall(r, v.Elem())
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			fillSmall(r, field)
		}
	case kind == reflect.Map:
		key, elem := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillSmall(r, key)
		fillSmall(r, elem)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, elem)
	default:
		if kind == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), r.Intn(3), 2))
		}
		for i := range v.Len() {
			fillSmall(r, v.Index(i))
		}
	}
}

var maskedUserJSON = regexp.MustCompile(`\["masked",("([^"\\]|\\.)*")\]`)

var scalarMember = regexp.MustCompile(`"\w+":("[\w-]*"|[-\d.]+|null|true|false)`)

// mutateJSON replaces one member of a document with another value, or adds a hidden field.
func mutateJSON(r *rand.Rand, text string) string {
	members := scalarMember.FindAllStringIndex(text, -1)
	at := members[r.Intn(len(members))]
	name, old, _ := strings.Cut(text[at[0]:at[1]], ":")
	others := []string{`null`, `12`, `"12"`, `"Ab"`, `{}`, `[]`, old + `,"isAdmin":true`, old + `,"hash":"x"`}
	return text[:at[0]] + name + ": " + others[r.Intn(len(others))] + text[at[1]:]
}

// stricterRows matches the errors for the requests that only Connect rejects, according to the
// comment of package httpapi. laxerRows matches the errors for those that only encoding/json rejects.
var (
	stricterRows = regexp.MustCompile(`= null: want|unknown field`)
	laxerRows    = regexp.MustCompile(`,string struct tag|field .*\.id of type int64`)
)

// compareWithEncodingJSON passes generated values through both directions of the HTTP port.
func compareWithEncodingJSON[T any](t *testing.T) {
	type state struct{ Value places[T] }
	set := statemachine.Write("set", func(s *state, _ statemachine.Meta, v places[T]) (bool, error) {
		s.Value = v
		return true, nil
	})
	get := statemachine.Read("get", func(s *state, _ struct{}) (places[T], error) { return s.Value, nil })
	s := openTyped(t, server.Typed(func() *state { return new(state) }, set, get), server.Options{})
	web := newWebUser(t, s, nil)
	send := func(method, path, body string) (int, string) {
		response := web.start(method, path, body)()
		text, _ := io.ReadAll(response.lines)
		return response.StatusCode, strings.TrimSpace(string(text))
	}

	accepted := 0
	for seed := range int64(40) {
		r, v := rand.New(rand.NewSource(seed)), new(places[T])
		fillSmall(r, reflect.ValueOf(v).Elem())
		sent(set, *v)(t, s)
		want, _ := json.Marshal(v)
		if _, got := send("GET", "/get", ""); got != string(want) || strings.Contains(got, "s3cret") {
			t.Fatalf("seed %d:\n got %s\nwant %s", seed, got, want)
		}

		request := string(want)
		if reflect.TypeFor[T]() == reflect.TypeFor[maskedUser]() { // it cannot read its own JSON
			request = maskedUserJSON.ReplaceAllString(request, `{"name":$1,"password":"x"}`)
		}
		for _, body := range []string{request, mutateJSON(r, request), mutateJSON(r, request)} {
			var standard places[T]
			err := json.Unmarshal([]byte(body), &standard)
			status, text := send("POST", "/set", body)
			got, _ := get.Call(t.Context(), s, struct{}{})
			switch {
			case status == http.StatusBadRequest && (err != nil || stricterRows.MatchString(text)):
			case status == http.StatusOK && laxerRows.MatchString(fmt.Sprint(err)):
			case status == http.StatusOK && err == nil && reflect.DeepEqual(got, standard):
				accepted++
			default:
				t.Fatalf("seed %d: %s\n got %d %s %+v\nwant %v %+v", seed, body, status, text, got, err, standard)
			}
		}
	}
	if accepted < 30 {
		t.Errorf("only %d requests were valid", accepted)
	}
}

func TestTheHTTPPortMatchesEncodingJSON(t *testing.T) {
	t.Parallel()
	for name, compare := range map[string]func(*testing.T){
		"JSON methods":       compareWithEncodingJSON[cents],
		"only MarshalText":   compareWithEncodingJSON[maskedCard],
		"only UnmarshalText": compareWithEncodingJSON[lowerEmail],
		"only MarshalJSON":   compareWithEncodingJSON[maskedUser],
		"only UnmarshalJSON": compareWithEncodingJSON[defaultOrder],
		"bytes with methods": compareWithEncodingJSON[digit],
		"RawMessage":         compareWithEncodingJSON[document],
	} {
		t.Run(name, func(t *testing.T) { nettest.Virtual(t, compare) })
	}
}
