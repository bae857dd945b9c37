package jsonform_test

import (
	"encoding/json"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/statemachine"
)

func httpJSON(t *testing.T, v reflect.Value) string {
	t.Helper()
	return string(httpFormOf(t, v.Type(), jsonform.Output).AppendJSON(nil, v))
}

func TestATaggedTimeMayHaveAnyYear(t *testing.T) {
	type row struct {
		Plain   time.Time
		At      time.Time                        `connect:"json"`
		Pointer *time.Time                       `connect:"json"`
		List    []time.Time                      `connect:"json"`
		Nested  Audit                            `connect:"json"`
		ByCode  map[code]time.Time               `connect:"json"` // encoding/json ignores MarshalJSON for keys
		ByHost  map[netip.Addr]time.Time         `connect:"json"`
		Sorted  statemachine.Map[int, time.Time] `connect:"json"`
	}
	const want = `{"plain":@,"At":@,"Pointer":@,"List":["0001-01-01T00:00:00Z",@],"Nested":{"At":@,"For":"0","-":0},` +
		`"ByCode":{"10":@,"7":@},"ByHost":{"::1":@},"Sorted":{"1":@}}`

	for text, at := range map[string]time.Time{
		`"10000-01-01T04:59:59Z"`: time.Date(10000, 1, 1, 4, 59, 59, 0, time.UTC),
		`"-0001-12-31T19:00:00Z"`: time.Date(-1, 12, 31, 19, 0, 0, 0, time.UTC),
	} {
		r := row{Plain: at, At: at, Pointer: &at, List: []time.Time{{}, at}, Nested: Audit{Stamp: Stamp{At: at}, Salt: "secret"},
			ByCode: map[code]time.Time{7: at, 10: at}, ByHost: map[netip.Addr]time.Time{netip.IPv6Loopback(): at}}
		r.Sorted.Set(1, at)
		if got, want := httpJSON(t, reflect.ValueOf(&r).Elem()), strings.ReplaceAll(want, "@", text); got != want {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
}

// The other parts of a tagged value must have the same JSON, whether or not encoding/json accepts the time next to them.
func TestTheYear10000ChangesNoOtherPartOfATaggedValue(t *testing.T) {
	for seed := range uint64(300) {
		g := structGenerator{rand.New(rand.NewPCG(seed, 0))}
		pair := reflect.StructOf([]reflect.StructField{
			{Name: "Until", Type: reflect.TypeFor[time.Time]()}, {Name: "Other", Type: g.structType(0)}})
		v := reflect.New(reflect.StructOf([]reflect.StructField{{Name: "Pair", Type: pair, Tag: `connect:"json"`}})).Elem()
		g.fill(v.Field(0).Field(1))

		encoded, err := json.Marshal(v.Addr().Interface())
		want := strings.Replace(string(encoded), `"0001-`, `"10000-`, 1)
		v.Field(0).Field(0).Set(reflect.ValueOf(time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)))
		if got := httpJSON(t, v); err != nil || got != want {
			t.Fatalf("seed %d: %v:\n got %s\nwant %s, %v", seed, pair, got, want, err)
		}
	}
}
