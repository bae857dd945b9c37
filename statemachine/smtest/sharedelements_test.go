package smtest_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

type member struct{ Visits []int }

// club has each member in two Maps.
type club struct {
	ByID, ByCard statemachine.Map[int, *member]
}

// A restore preserves a pointer that two elements share, but gives each slice its own array.
func TestElementsThatShareMemory(t *testing.T) {
	fulltest.Only(t)
	t.Setenv("CONNECT_ADVICE", "") // correct sharing gets advice, but must not fail

	// A child process would run the cases in another order.
	smtest.OneProcess(t)
	for name, test := range map[string]struct {
		store func(c *club, id int, m *member, isNew bool)
		want  string
	}{
		"a copy": {func(c *club, id int, m *member, _ bool) { c.ByCard.Set(id, &member{append([]int{}, m.Visits...)}) }, ""},
		"stored once": {func(c *club, id int, m *member, isNew bool) {
			if isNew {
				c.ByCard.Set(id, m)
			}
		}, ""},
		"stored after each change": {func(c *club, id int, m *member, _ bool) { c.ByCard.Set(id, m) }, ""},
		"a part of a slice": {func(c *club, id int, m *member, _ bool) {
			c.ByCard.Set(id, &member{m.Visits[:1]})
		}, "a part of a slice"},
	} {
		visit := statemachine.Write("visit", func(c *club, _ statemachine.Meta, id int) (int, error) {
			m, ok := c.ByID.Get(id)
			if !ok {
				m = &member{[]int{0, 0}}
				c.ByID.Set(id, m)
			}
			m.Visits[0]++
			test.store(c, id, m, !ok)
			return m.Visits[0], nil
		})
		card := statemachine.Read("card", func(c *club, id int) (*member, error) { return c.ByCard.At(id), nil })
		r := &recorder{TB: t}
		smtest.Check(r, func() *club { return new(club) }, func(r *rand.Rand) (statemachine.Request, error) {
			if r.IntN(2) == 0 {
				return card.With(r.IntN(5))
			}
			return visit.With(r.IntN(5))
		})
		if got := strings.Join(r.failures, "\n"); (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s: Check reported %q", name, got)
		}
	}
}
