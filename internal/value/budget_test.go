package value_test

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/value"
)

// page takes 64 KiB, so 256 of them fill the room that any input has.
type page struct {
	Below []page
	Cells [1 << 13]int64
}

func repeated(item string, count int) string {
	return strings.Join(slices.Repeat([]string{item}, count), ",")
}

// TestAllItemsShareOneRoom sends few and many large items in each form of text, and in each way that a type can hold them.
func TestAllItemsShareOneRoom(t *testing.T) {
	type args struct {
		Pointers []*page
		Lists    [][]page
		Named    map[int]page
		Rest     []page
	}
	of := typeOf(t, args{})
	json := func(format, items string) func(reflect.Value) error {
		return func(v reflect.Value) error { return of.ParseJSON(fmt.Appendf(nil, format, items), v) }
	}
	for _, count := range []int{200, 300} {
		var named []string
		for i := range count {
			named = append(named, fmt.Sprintf(`"%d":{}`, i))
		}
		half := "[" + repeated("{}", count/2) + "]"
		for name, parse := range map[string]func(reflect.Value) error{
			"pointers":   json(`{"pointers":[%s]}`, repeated("{}", count)),
			"lists":      json(`{"lists":[%s]}`, repeated("[{}]", count)),
			"a map":      json(`{"named":{%s}}`, strings.Join(named, ",")),
			"two fields": json(`{"pointers":%[1]s,"rest":%[1]s}`, half),
			"words": func(v reflect.Value) error {
				return of.ParseArgs(bytes.Fields([]byte("{} "+half+" {}"+strings.Repeat(" {}", count/2))), v)
			},
			"a query": func(v reflect.Value) error {
				items := slices.Repeat([]string{"{}"}, count/2)
				return of.ParseFields(map[string][]string{"pointers": items, "rest": items}, nil, value.CursorRule{}, v)
			},
		} {
			err := parse(reflect.ValueOf(new(args)).Elem())
			if count < 256 && err != nil || count > 256 && (err == nil || !strings.Contains(err.Error(), "16 MiB")) {
				t.Errorf("%d items in %s: %v", count, name, err)
			}
		}
	}
}

// TestPromisedItemsTakeRoom reads lists in each other, each of which promises 200 items and has the first one only.
func TestPromisedItemsTakeRoom(t *testing.T) {
	var got page
	err := typeOf(t, got).ParseUntrusted(bytes.Repeat([]byte{0x81, 0x98, 200}, 5), reflect.ValueOf(&got).Elem())
	taken := 0
	for list := got.Below; len(list) > 0; list = list[0].Below {
		taken += cap(list)
	}
	if err == nil || taken > 256 {
		t.Errorf("memory for %d items was taken, %v", taken, err)
	}
}

// TestLongPathsAreCut checks that the path to an item does not grow with the input: each item has its own.
func TestLongPathsAreCut(t *testing.T) {
	type tree map[string]tree
	src := strings.Repeat(`{"branch":`, 900) + `{"leaf":1}` + strings.Repeat("}", 900)
	err := typeOf(t, tree{}).ParseJSON([]byte(src), reflect.ValueOf(new(tree)).Elem())
	if err == nil || len(err.Error()) > 400 || !strings.Contains(err.Error(), "branch.leaf") {
		t.Errorf("%v, want the end of the path", err)
	}
}
