package main

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"
)

// TestInsert compares a list with a slice. Most insertions target a few indexes, which exhausts the free positions there.
func TestInsert(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		var l list
		var want []string
		for n := range 3 {
			l.push(right, strconv.Itoa(-n))
			want = append(want, strconv.Itoa(-n))
		}
		l.items.Set(gap+4, "close") // next to the first element, as after 65,000 insertions there
		want = slices.Insert(want, 1, "close")
		for n := range 500 {
			i := []int{1, 2, len(want) / 2, r.IntN(len(want) + 1)}[r.IntN(4)]
			l.insert(i, strconv.Itoa(n))
			want = slices.Insert(want, i, strconv.Itoa(n))
		}
		var got []string
		l.items.Scan(func(_ int64, text string) bool {
			got = append(got, text)
			return true
		})
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: the list is %v, want %v", seed, got, want)
		}
	}
}

// TestInsertReopensFullGap inserts at one index until its gap is full. That must open a new gap, so that later insertions do not each
// move all other elements.
func TestInsertReopensFullGap(t *testing.T) {
	s := newFixedClockStore()
	run(s, "rpush l first last")
	for range gap {
		run(s, "linsert l after first x")
	}
	run(s, "linsert l after first second")
	if got, want := run(s, "lrange l 0 2"), []any{"first", "second", "x"}; !reflect.DeepEqual(got, want) {
		t.Errorf("LRANGE l 0 2 = %v, want %v", got, want)
	}
	if got := run(s, "lindex l -1"); got != "last" || run(s, "llen l") != gap+3 {
		t.Errorf("last element = %v, length = %v; want last and gap+3", got, run(s, "llen l"))
	}
	h, _ := s.databases[0].collections.Get("l")
	items := &h.collection.(*list).items
	before, _, _ := items.GetAt(0)
	if after, _, _ := items.GetAt(1); after-before < 2 {
		t.Error("there is no free position for the next element")
	}
}
