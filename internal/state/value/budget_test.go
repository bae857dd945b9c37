package value_test

import (
	"bytes"
	"reflect"
	"testing"
)

// page takes 64 KiB, so 256 of them exhaust the base memory budget of an input.
type page struct {
	Below []page
	Cells [1 << 13]int64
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
