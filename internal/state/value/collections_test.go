package value_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/value"
)

type ownState struct {
	queues  map[string][]string
	set     map[string]struct{}
	seeded  map[string]int
	stripes [2]map[int]string
	inner   *ownRows
	applied int
	foreign *bytes.Buffer
	cache   map[string]int `snapshot:"unchecked"`
	Skipped []int          `json:"-"`
}

type ownRows struct {
	rows  []*struct{ tags []string }
	owner *ownState
}

func TestFindGrownCountsOnlyData(t *testing.T) {
	type row = struct{ tags []string }
	for name, test := range map[string]struct {
		change func(*ownState)
		want   string
	}{
		"a job":             {func(s *ownState) { s.queues = map[string][]string{"a": {}, "b": {""}} }, ".queues"},
		"a member of a set": {func(s *ownState) { s.set = map[string]struct{}{"a": {}} }, ".set"},
		"a further entry":   {func(s *ownState) { s.seeded["b"] = 1 }, ".seeded"},
		"a map in an array": {func(s *ownState) { s.stripes[1] = map[int]string{1: "a"} }, ".stripes"},
		"behind a pointer":  {func(s *ownState) { s.inner.rows = []*row{{tags: []string{"a"}}} }, ".inner.rows"},
		"the initial data":  {func(*ownState) {}, ""},
		"drained queues":    {func(s *ownState) { s.queues = map[string][]string{"a": {}, "b": nil} }, ""},
		"a zero element":    {func(s *ownState) { s.seeded["b"] = 0 }, ""},
		"empty rows":        {func(s *ownState) { s.inner.rows = []*row{nil, {}} }, ""},
		"a counter":         {func(s *ownState) { s.applied++ }, ""},
		"another package":   {func(s *ownState) { s.foreign.WriteString("a") }, ""},
		"fields with a tag": {func(s *ownState) { s.cache, s.Skipped = map[string]int{"a": 1}, []int{1} }, ""},
	} {
		s := &ownState{seeded: map[string]int{"a": 1}, foreign: new(bytes.Buffer)}
		s.inner = &ownRows{owner: s}
		initial := value.CollectionsOf(s)
		test.change(s)

		if got := strings.TrimPrefix(initial.FindGrown(s), "value_test.ownState"); got != test.want {
			t.Errorf("%s: FindGrown = %q, want %q", name, got, test.want)
		}
	}
}
