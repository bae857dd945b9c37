package typediff_test

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/internal/state/value"
)

func BenchmarkFindInState(b *testing.B) {
	type row struct {
		Name  string
		Count int
		Tags  []string
		Next  *int
	}
	type narrowed struct {
		Name  string
		Count int32
		Tags  []string
		Next  *int
	}
	rows := make([]row, 10_000)
	for i := range rows {
		rows[i] = row{"name", i, []string{"a", "b"}, new(i)}
	}
	stored, v := typeAndCopy(b, rows)
	var state bytes.Buffer
	if err := stored.Write(&state, v); err != nil {
		b.Fatal(err)
	}
	now, _ := value.Of(reflect.TypeFor[[]narrowed]())
	c := typediff.Compare(stored.Layout(), now.Layout())

	for b.Loop() {
		c.FindInState(bytes.NewReader(state.Bytes()), nil, nil)
	}
}
