package load

import (
	"cmp"
	"slices"
	"sync"
)

// FailureCount is the number of requests or connection attempts that failed with one kind of error.
type FailureCount struct {
	Kind  string `json:"kind"`
	Count uint64 `json:"count"`
	First string `json:"first"` // first error message
}

type failures struct {
	mu     sync.Mutex
	byKind map[string]*FailureCount
	total  uint64
}

// kindsMax limits the number of distinct kinds, because a service can return any number of error codes.
const kindsMax = 100

func (f *failures) add(kind string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.total++
	if f.byKind == nil {
		f.byKind = make(map[string]*FailureCount)
	}
	if f.byKind[kind] == nil && len(f.byKind) >= kindsMax {
		kind = "other"
	}
	if f.byKind[kind] == nil {
		f.byKind[kind] = &FailureCount{Kind: kind, First: err.Error()}
	}
	f.byKind[kind].Count++
}

func (f *failures) count() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.total
}

// list returns the counts, most frequent first.
func (f *failures) list() []FailureCount {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := []FailureCount{}
	for _, c := range f.byKind {
		list = append(list, *c)
	}
	slices.SortFunc(list, func(a, b FailureCount) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Kind, b.Kind))
	})
	return list
}
