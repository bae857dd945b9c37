package value_test

import (
	"testing"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// The second release of each of these types appends fields. Some hold collections, which change the shares of a row's budget.
type (
	firstLine struct {
		Cents int
		Tags  []int
	}
	secondLine struct {
		Cents int
		Tags  []int
		Notes []string
		Tax   amount
	}

	firstTree struct {
		Cents    int
		Children []firstTree
	}
	secondTree struct {
		Cents    int
		Children []secondTree
		Depth    int
	}
)

// placesOf returns states that have a row in different places.
func placesOf[T any](row T) map[string]any {
	var table statemachine.Table[int64, T]
	for key := range numbered[int64](300, row) {
		_ = table.Put(key, row)
	}
	return map[string]any{
		"field":              in(row),
		"state":              &row,
		"pointer":            in(&row),
		"array":              in([2]T{1: row}),
		"slice":              in([]T{row}),
		"small Go map":       in(numbered[int64](2, row)),
		"Go map":             in(numbered[int64](300, row)),
		"Map":                in(sortedOf(numbered[int64](5000, row))),
		"Map with enum keys": in(sortedOf(numbered[amount](300, row))),
		"Table":              in(table),
		"nested":             in(sortedOf(numbered[int64](300, bothOf(1, bothOf([]*T{&row}, "a"))))),
		"Map of Maps":        in(sortedOf(numbered[int64](3, sortedOf(numbered[int64](3, row))))),
		"no struct":          new(numbered[int64](300, row)),
	}
}

func TestRowsAreComparedAfterFieldsWereAppended(t *testing.T) {
	tags := make([]int, 40)
	for place, before := range placesOf(firstLine{3, tags}) {
		for cents, want := range map[int]bool{3: false, 5: true} {
			after := placesOf(secondLine{cents, tags, []string{"new"}, 700})[place]
			for _, isOnDisk := range []bool{false, true} {
				upgrade, rollback := sharedRowsDiffer(t, before, after, isOnDisk), sharedRowsDiffer(t, after, before, isOnDisk)
				if upgrade != want || rollback != want {
					t.Errorf("%s, on disk = %t, with %d cents: the rows differ: %t and %t", place, isOnDisk, cents, upgrade, rollback)
				}
			}
		}
	}
}

func TestRowsOfTypesWithOtherChanges(t *testing.T) {
	type (
		one      struct{ A int }
		two      struct{ A, B int }
		front    struct{ B, A int }
		retyped  struct{ A, B int8 }
		replaced struct {
			Old int
			A   amount
		}
		order[N constantNames] struct {
			Status constant[N]
			Price  amount
		}
		longOrder struct {
			Status constant[inserted]
			Price  amount
			Refund constant[reworded]
		}
	)
	oldOrders := in(numbered[int64](300, order[original]{named[original]("sent"), 300}))
	newOrders := func(price amount) any { return in(numbered[int64](300, longOrder{named[inserted]("sent"), price, 1})) }
	oldKeys, newKeys := map[one]one{}, map[two]two{}
	for i := range 300 {
		oldKeys[one{i}], newKeys[two{i / 2, i % 2}] = one{i}, two{i, 0}
	}

	for _, test := range []struct {
		name        string
		a, b        any
		wantsReport bool
	}{
		{"inserted field", in([]one{{1}}), in([]front{{2, 1}}), false},
		{"retyped field", in([]one{{1000}}), in([]retyped{{1, 2}}), false},
		{"reused name", in([]one{{1}}), in([]replaced{{0, 100}}), false},
		{"struct instead of a slice", in([]one{{1}}), in(two{1, 2}), false},
		{"struct instead of a number", in([]int{1}), in([]two{{2, 2}}), false},
		{"field appended to a key", in(oldKeys), in(newKeys), false},
		{"recursive", in(firstTree{1, []firstTree{{Cents: 3}}}), in(secondTree{1, []secondTree{{Cents: 3, Depth: 2}}, 1}), false},
		{"recursive, wrong", in(firstTree{1, []firstTree{{Cents: 3}}}), in(secondTree{1, []secondTree{{Cents: 5, Depth: 2}}, 1}), true},
		{"each appends elsewhere", in(bothOf(one{1}, two{2, 3})), in(bothOf(two{1, 4}, one{2})), false},
		{"each appends elsewhere, wrong", in(bothOf(one{1}, two{2, 3})), in(bothOf(two{1, 4}, one{5})), true},
		{"one type becomes two, wrong", in(bothOf(one{1}, one{2})), in(bothOf(one{1}, two{5, 3})), true},
		{"field and constant", oldOrders, newOrders(300), false},
		{"field and constant, wrong", oldOrders, newOrders(500), true},
	} {
		if differs := sharedRowsDiffer(t, test.a, test.b, false); differs != test.wantsReport {
			t.Errorf("%s: the rows differ: %t", test.name, differs)
		}
	}
}

// A structure may come from the network.
func TestRowsAcceptAnyStructure(t *testing.T) {
	of, state := typeAndValue(t, in(numbered[int64](300, firstTree{1, []firstTree{{Cents: 3}}})))
	correct := of.Rows(state, 1, value.RowsWorkMax, false).Rows[0]
	for _, peer := range []value.Structure{{}, {{0}}, {{-1}}, {{9}}, {{1}, {}}, {{1}, {1, 1, 1}}, {{1, 0}, {0, 2}, {2}}} {
		if d := of.Rows(state, 1, value.RowsWorkMax, false, peer); len(d.Rows) != 1 || value.RowsDiffer(d.Rows[0], correct) {
			t.Errorf("with the structure %v, the rows are missing, or differ from those of the same state", peer)
		}
	}
}
