package forms

import (
	"container/heap"
	"context"
	"slices"
	"sort"

	"github.com/connectraft/connect/server"
	sm "github.com/connectraft/connect/statemachine"
)

type Queue struct{ sort.IntSlice }

func (*Queue) Push(any) {}
func (*Queue) Pop() any { return nil }

type Library struct {
	Titles  []string
	Cover   []byte
	Waiting Queue
	Loans   sm.Map[string, *int]
}

var _ = sm.Read("list", func(l *Library, title string) ([]string, error) {
	sort.Sort(sort.StringSlice(l.Titles)) // want a read changes the state
	heap.Pop(&l.Waiting)                  // want a read changes the state
	for _, days := range l.Loans.All() {
		*days++ // want a read changes the state
	}
	sort.Sort(sort.StringSlice(slices.Clone(l.Titles)))
	slices.Reverse([]byte(string(l.Cover)))
	isOther := func(other string) bool { return other != title }
	if title == "" {
		return slices.DeleteFunc(slices.Clone(l.Titles), isOther), nil
	}
	return slices.DeleteFunc(l.Titles, isOther), nil // want a read changes the state
})

func (l *Library) forget(title string) { l.Loans.Delete(title) }

func whileLeader(s server.Service, l *Library) server.Service {
	return s.WhileLeader(func(context.Context, sm.Caller) {
		l.Titles = nil        // want warning WhileLeader function changes the state
		l.forget("")          // want warning WhileLeader function changes the state
		slices.Sort(l.Titles) // want warning WhileLeader function changes the state
		own := new(Library)
		own.forget("")
	})
}

type (
	shelves = sm.Map[int, string]
	Rooms   struct {
		Aliased sm.Map[int, shelves]                          // want warning contain a Map
		InGoMap sm.Map[int, map[string]struct{ All shelves }] // want warning contain a Map
		Listed  []shelves
	}
)
