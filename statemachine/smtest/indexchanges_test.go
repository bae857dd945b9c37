package smtest_test

import (
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

type badgeTable struct {
	Rows    statemachine.Table[int, int]
	Expiry  statemachine.Timers[int]
	Indexes statemachine.Indexes
}

var (
	putBadge = statemachine.Write("put", func(s *badgeTable, m statemachine.Meta, id int) (int, error) {
		if err := s.Rows.Put(id, id); err != nil {
			return 0, err
		}
		s.Expiry.Set(id, m.Time.Add(time.Second))
		return id, nil
	})
	expireBadge = statemachine.Timer("expire", func(s *badgeTable) *statemachine.Timers[int] { return &s.Expiry },
		func(s *badgeTable, _ statemachine.Meta, id int) { s.Rows.Delete(id) })
)

func newBadgeTable() *badgeTable { return new(badgeTable) }

func drawBadge(r *rand.Rand) (statemachine.Request, error) { return putBadge.With(r.IntN(5)) }

func badgeIndex(name string, offset int) *statemachine.IndexOf[*badgeTable, int, int] {
	return statemachine.Index(name, func(s *badgeTable) *statemachine.Table[int, int] { return &s.Rows },
		func(row int) statemachine.Key { return statemachine.NewKey(row + offset) }).Unique()
}

func checkBadges(more ...statemachine.On[*badgeTable]) func(testing.TB) {
	return func(t testing.TB) {
		smtest.OneProcess(t)
		smtest.Declare(t, append(more, putBadge, expireBadge)...)
		smtest.Check(t, newBadgeTable, drawBadge)
	}
}

func TestCheckWarnsOfSwappedUniqueIndexes(t *testing.T) {
	fulltest.Only(t)
	wantReport(t, "swapped", "warning: Until(3)", checkBadges(badgeIndex("old", 0).Until(2), badgeIndex("new", 1).Since(2)))
	wantReport(t, "staged", "", checkBadges(badgeIndex("old", 0).Until(3), badgeIndex("new", 1).Since(2)))
}

func TestCheckAcceptsGraceWithUpgrade(t *testing.T) {
	fulltest.Only(t)
	grace := func() *statemachine.Rule[*badgeTable] { return statemachine.Grace(expireBadge, time.Second) }
	second, third := statemachine.Upgrade[*badgeTable](2, nil), statemachine.Upgrade[*badgeTable](3, nil)
	wantReport(t, "always", "", checkBadges(grace(), second))
	wantReport(t, "added and removed", "", checkBadges(grace().Since(2).Until(3), second, third))
	addRow := statemachine.Upgrade(2, func(s *badgeTable, _ statemachine.Meta) error { return s.Rows.Put(1, 1) })
	wantReport(t, "faulty upgrade", "changes the initial state", checkBadges(grace(), addRow))
}

func TestHistoryFindsEditedKeyFunction(t *testing.T) {
	t.Chdir(t.TempDir())
	run := func(index statemachine.On[*badgeTable], want ...string) {
		t.Helper()
		wantHistory(t, server.Typed(newBadgeTable, putBadge, expireBadge, index), drawBadge, want...)
	}
	run(badgeIndex("id", 0), "Commit the file")
	run(badgeIndex("id", 1), "the keys of the index id have changed")

	if err := os.Remove("testdata/" + t.Name() + "/types.json"); err != nil {
		t.Fatal(err)
	}
	run(badgeIndex("id", 0)) // like a history of release 0.6, this one has no keys yet
	run(badgeIndex("id", 1), "the keys of the index id have changed")
	run(badgeIndex("id", 0))

	if err := os.Remove("testdata/" + t.Name() + "/v1.jsonl"); err != nil {
		t.Fatal(err)
	}
	run(badgeIndex("id", 1), "Commit the file")
	run(badgeIndex("id", 0), "the keys of the index id have changed")
	run(badgeIndex("id", 1))
	run(badgeIndex("id", 1).Until(2), "v2.jsonl. Commit the file")
	run(badgeIndex("id", 1).Until(2))
}
