package sorted

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestAgainstGoMap grows a map to three levels and empties it again. A map and its copy must not affect each other.
func TestAgainstGoMap(t *testing.T) {
	const keys = 8000
	r := rand.New(rand.NewPCG(1, 2))
	shuffled := r.Perm(keys)
	for name, keyAt := range map[string]func(int) int{
		"ascending":  func(i int) int { return i },
		"descending": func(i int) int { return keys - i },
		"random":     func(i int) int { return shuffled[i] },
	} {
		t.Run(name, func(t *testing.T) {
			m, model := new(Map[int, int]), map[int]int{}
			copies := map[*Map[int, int]]map[int]int{}
			for _, setPercent := range []int{100, 20, 80, 0} {
				for i := range keys {
					change(t, m, model, keyAt(i), r.Int(), r.IntN(100) < setPercent)
					if i%2999 != 0 {
						continue
					}
					other := m.Copy()
					if r.IntN(2) == 0 {
						m, other = other, m
					}
					copies[other] = maps.Clone(model)
				}
			}
			if m.root != nil {
				t.Errorf("the root of an empty map is %+v", m.root)
			}

			for m, want := range copies {
				checkDrain(t, m.Copy(), want) // the following checks show that m is intact
				checkShape(t, m.root, 1)
				checkReads(t, m, want)
				checkPops(t, m, want)
			}
		})
	}
}

func change(t *testing.T, m *Map[int, int], model map[int]int, key, value int, isSet bool) {
	want, wantOK := model[key]
	var got int
	var ok bool
	if isSet {
		got, ok = m.Set(key, value)
		model[key] = value
	} else {
		got, ok = m.Delete(key)
		delete(model, key)
	}
	if got != want || ok != wantOK || m.Len() != len(model) {
		t.Fatalf("key %d: got %d, %v and length %d, want %d, %v and %d", key, got, ok, m.Len(), want, wantOK, len(model))
	}
}

func checkShape(t *testing.T, n *node[int, int], least int) {
	if n == nil {
		return
	}
	count := len(n.entries)
	for _, child := range n.children {
		checkShape(t, child.value, sizeMin)
		count += child.value.count
	}
	if n.size() < least || n.size() > sizeMax || n.count != count {
		t.Fatalf("a node of size %d has count %d and %d entries", n.size(), n.count, count)
	}
}

func checkReads(t *testing.T, m *Map[int, int], want map[int]int) {
	keys := slices.Sorted(maps.Keys(want))
	var visited []int
	upTo := func(limit int) func(int, int) bool {
		visited = visited[:0]
		return func(key, _ int) bool {
			visited = append(visited, key)
			return len(visited) < limit
		}
	}
	expect := func(method string, want []int) {
		if !slices.Equal(visited, want) {
			t.Fatalf("%s visited %v, want %v", method, visited, want)
		}
	}

	m.Scan(upTo(len(keys) + 1))
	expect("Scan", keys)
	m.Reverse(upTo(len(keys) + 1))
	slices.Reverse(visited)
	expect("Reverse", keys)

	for i, key := range keys {
		if gotKey, got, ok := m.GetAt(i); !ok || gotKey != key || got != want[key] {
			t.Fatalf("GetAt(%d) = %d, %d, %v, want %d, %d", i, gotKey, got, ok, key, want[key])
		}
		wantNext, wantOK := want[key+1]
		if got, ok := m.Get(key + 1); got != wantNext || ok != wantOK {
			t.Fatalf("Get(%d) = %d, %v, want %d, %v", key+1, got, ok, wantNext, wantOK)
		}
		m.Ascend(key+1, upTo(2))
		expect("Ascend", keys[i+1:min(i+3, len(keys))])
		m.Descend(key-1, upTo(2))
		slices.Reverse(visited)
		expect("Descend", keys[max(i-2, 0):i])
	}

	for _, rank := range []int{-1, len(keys)} {
		if _, _, ok := m.GetAt(rank); ok {
			t.Fatalf("GetAt(%d) found an entry among %d", rank, len(keys))
		}
	}
}

// checkPops empties m from both ends.
func checkPops(t *testing.T, m *Map[int, int], want map[int]int) {
	for keys := slices.Sorted(maps.Keys(want)); len(keys) > 0; {
		pop, wantKey, rest := m.PopMin, keys[0], keys[1:]
		if len(keys)%2 == 0 {
			pop, wantKey, rest = m.PopMax, keys[len(keys)-1], keys[:len(keys)-1]
		}
		if key, value, ok := pop(); !ok || key != wantKey || value != want[key] {
			t.Fatalf("popped %d, %d, %v, want %d, %d", key, value, ok, wantKey, want[wantKey])
		}
		keys = rest
	}

	_, _, hasMin := m.PopMin()
	_, _, hasMax := m.PopMax()
	if hasMin || hasMax {
		t.Fatal("popped an entry from an empty map")
	}
}

func checkDrain(t *testing.T, m *Map[int, int], want map[int]int) {
	var keys []int
	m.Drain(func(key, value int) bool {
		keys = append(keys, key)
		return value == want[key]
	})
	if !slices.Equal(keys, slices.Sorted(maps.Keys(want))) || m.Len() != 0 {
		t.Errorf("Drain visited %d keys and left %d, want the %d entries in order and none left", len(keys), m.Len(), len(want))
	}
}
