package value_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/value"
)

// sizeBefore and sizeAfter are stored by name. The second has a new first constant.
type (
	sizeBefore int
	sizeAfter  int
)

var sizeNames = []string{"tiny", "small", "large"}

func (s sizeBefore) MarshalText() ([]byte, error) { return []byte(sizeNames[s+1]), nil }
func (s sizeAfter) MarshalText() ([]byte, error)  { return []byte(sizeNames[s]), nil }

func (s *sizeBefore) UnmarshalText(b []byte) error {
	*s = sizeBefore(slices.Index(sizeNames, string(b)) - 1)
	return nil
}

func (s *sizeAfter) UnmarshalText(b []byte) error {
	*s = sizeAfter(slices.Index(sizeNames, string(b)))
	return nil
}

func TestCompareFieldAcrossReleases(t *testing.T) {
	type (
		row      struct{ Credit, Debt int }
		appended struct{ Credit, Debt, Fee int }
		swapped  struct{ Debt, Credit int }
		renamed  struct{ Assets, Debt int }
	)
	codec := func(state any) (*value.Type, reflect.Value) {
		of, err := value.Of(reflect.TypeOf(state).Elem())
		if err != nil {
			t.Fatal(err)
		}
		return of, reflect.ValueOf(state).Elem()
	}
	const equal, changed, unknown = "equal", "changed", "unknown"
	rows, size := &struct{ Rows []row }{[]row{{1, 2}}}, &struct{ Size sizeBefore }{0}

	for name, c := range map[string]struct {
		before, after any
		want          string
	}{
		"changed":              {rows, &struct{ Rows []row }{[]row{{1, 3}}}, changed},
		"appended":             {rows, &struct{ Rows []appended }{[]appended{{1, 2, 3}}}, equal},
		"appended and changed": {rows, &struct{ Rows []appended }{[]appended{{1, 3, 3}}}, changed},
		"swapped":              {rows, &struct{ Rows []swapped }{[]swapped{{2, 1}}}, unknown},
		"renamed":              {rows, &struct{ Items []renamed }{[]renamed{{1, 2}}}, equal},
		"removed":              {rows, &struct{}{}, unknown},
		"moved":                {rows, &struct{ New, Rows []row }{nil, []row{{1, 2}}}, equal},
		"moved and changed":    {rows, &struct{ New, Rows []row }{nil, []row{{1, 3}}}, changed},
		"name reused":          {rows, &struct{ Old, Rows []row }{[]row{{1, 2}}, nil}, equal},
		"renumbered":           {size, &struct{ Size sizeAfter }{1}, equal},
		"another constant":     {size, &struct{ Size sizeAfter }{2}, changed},
		"no struct":            {new(1), new(2), changed},
	} {
		before, state := codec(c.before)
		earlier := before.FieldSums(state, 100)[0]
		after, state := codec(c.after)

		got := unknown
		if isEqual, isComparable := after.CompareField(state, 100, 0, earlier); isEqual {
			got = equal
		} else if isComparable {
			got = changed
		}
		if got != c.want || earlier.Partial {
			t.Errorf("%s: got %s for %+v, want %s", name, got, earlier, c.want)
		}
	}
}

func TestAddedFieldsThatChange(t *testing.T) {
	type (
		oldRow struct{ N int }
		newRow struct {
			N    int
			Tags map[string]bool
		}
		oldState struct {
			Name   string
			Rows   []*oldRow
			Inline oldRow
		}
		newState struct {
			Name   string
			Rows   []*newRow
			Inline newRow
			Limit  int
			Seen   map[string]int
		}
	)
	old, oldValue := typeAndCopy(t, oldState{})
	structures := []value.Structure{old.Structure(), value.StructureOf(old.FieldSums(oldValue, 100))}
	tags := map[string]bool{"a": true}

	for name, c := range map[string]struct {
		change func(*newState)
		want   string
	}{
		"old fields":     {func(s *newState) { s.Name, s.Inline.N, s.Rows = "a", 1, append(s.Rows, &newRow{N: 1}) }, ""},
		"deleted row":    {func(s *newState) { s.Rows = nil }, ""},
		"empty maps":     {func(s *newState) { s.Seen, s.Rows[0].Tags = map[string]int{}, map[string]bool{} }, ""},
		"zero in a map":  {func(s *newState) { s.Seen = map[string]int{"": 0} }, "Seen"},
		"initial value":  {func(s *newState) { s.Limit = 0 }, "Limit"},
		"field of a row": {func(s *newState) { s.Rows[0].Tags = tags }, "Tags"},
		"inline struct":  {func(s *newState) { s.Inline.Tags = tags }, "Tags"},
	} {
		for _, earlier := range structures {
			of, state := typeAndCopy(t, newState{Rows: []*newRow{{}}, Limit: 100})
			before := of.AddedFields(state, 1000, earlier)
			c.change(state.Addr().Interface().(*newState))

			got := strings.Join(of.AddedFields(state, 1000, earlier).ChangedSince(before), " ")
			if got[strings.LastIndex(got, ".")+1:] != c.want || strings.Contains(got, " ") {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		}
	}
}
