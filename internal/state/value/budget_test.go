package value_test

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// page takes 64 KiB, so 256 of them exhaust the base memory budget of an input.
type page struct {
	Below []page
	Cells [1 << 13]int64
}

func repeated(item string, count int) string {
	return strings.Join(slices.Repeat([]string{item}, count), ",")
}

// The memory budget covers all items of an input together, in every text format and every kind of container.
func TestItemsShareOneMemoryBudget(t *testing.T) {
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
				return of.ParseFields(map[string][]string{"pointers": items, "rest": items}, v)
			},
		} {
			err := parse(reflect.ValueOf(new(args)).Elem())
			if count < 256 && err != nil || count > 256 && (err == nil || !strings.Contains(err.Error(), "16 MiB")) {
				t.Errorf("%d items in %s: %v", count, name, err)
			}
		}
	}
}

// The input has nested lists, each of which declares 200 items but contains only the first.
func TestDeclaredLengthsCountTowardBudget(t *testing.T) {
	var got page
	err := typeOf(t, got).ParseUntrusted(bytes.Repeat([]byte{0x81, 0x98, 200}, 5), reflect.ValueOf(&got).Elem())
	allocated := 0
	for list := got.Below; len(list) > 0; list = list[0].Below {
		allocated += cap(list)
	}
	if err == nil || allocated > 256 {
		t.Errorf("allocated %d items, error %v; want at most 256 and an error", allocated, err)
	}
}

// Each item has its own error path, so the length of a path must not grow with the input.
func TestLongPathsAreTruncated(t *testing.T) {
	type tree map[string]tree
	src := strings.Repeat(`{"branch":`, 900) + `{"leaf":1}` + strings.Repeat("}", 900)
	err := typeOf(t, tree{}).ParseJSON([]byte(src), reflect.ValueOf(new(tree)).Elem())
	if err == nil || len(err.Error()) > 400 || !strings.Contains(err.Error(), "branch.leaf") {
		t.Errorf("got %v, want the end of the path", err)
	}
}
