package tree

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestAgainstGoMap grows a tree to three levels and empties it again. Every clone must keep its contents.
func TestAgainstGoMap(t *testing.T) {
	const keys = 12_000
	r := rand.New(rand.NewPCG(1, 2))
	shuffled := r.Perm(keys)
	for name, keyAt := range map[string]func(int) int{
		"ascending":  func(i int) int { return i },
		"descending": func(i int) int { return keys - i },
		"random":     func(i int) int { return shuffled[i] },
	} {
		t.Run(name, func(t *testing.T) {
			var tree Tree[int, int]
			model := map[int]int{}
			clones := map[*Tree[int, int]]map[int]int{}
			for _, setPercent := range []int{100, 20, 80, 0} {
				for i := range keys {
					if key := keyAt(i); r.IntN(100) < setPercent {
						model[key] = r.Int()
						Update(&tree, key, new(model[key]))
					} else {
						delete(model, key)
						Update(&tree, key, nil)
					}
					if i%1999 == 0 {
						clones[new(Clone(&tree))] = maps.Clone(model)
					}
				}
			}
			if tree.root != nil || Len(&tree) != 0 {
				t.Errorf("tree = %+v, want empty", tree)
			}
			for clone, want := range clones {
				checkNode(t, clone.root, 1)
				checkContents(t, clone, want)
			}
		})
	}
}

func checkNode(t *testing.T, n *node[int, int], least int) {
	if n == nil {
		return
	}
	count := len(n.entries)
	for _, child := range n.children {
		checkNode(t, child.Elem, minSize)
		count += child.Elem.count
	}
	if size := len(n.entries) + len(n.children); size < least || size >= splitSize || n.count != count {
		t.Fatalf("invalid node: size = %d, count = %d, actual entries = %d", size, n.count, count)
	}
}

func checkContents(t *testing.T, tree *Tree[int, int], want map[int]int) {
	keys := slices.Sorted(maps.Keys(want))
	checkScan := func(start *int, isBackward bool, limit int, want []int) {
		var got []int
		Scan(tree, start, isBackward, func(key, _ int) bool {
			got = append(got, key)
			return len(got) < limit
		})
		if isBackward {
			slices.Reverse(got)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("Scan (backward: %v) visited %v, want %v", isBackward, got, want)
		}
	}
	if Len(tree) != len(keys) {
		t.Fatalf("Len = %d, want %d", Len(tree), len(keys))
	}
	checkScan(nil, false, len(keys)+1, keys)
	checkScan(nil, true, len(keys)+1, keys)
	for i, key := range keys {
		if got := At(tree, i); got.Key != key || got.Elem != want[key] {
			t.Fatalf("At(%d) = %v, want key %d", i, got, key)
		}
		wantElem, wantOK := want[key+1]
		if got, ok := Get(tree, key+1); got != wantElem || ok != wantOK {
			t.Fatalf("Get(%d) = %d, %v, want %d, %v", key+1, got, ok, wantElem, wantOK)
		}
		checkScan(new(key+1), false, 2, keys[i+1:min(i+3, len(keys))])
		checkScan(new(key-1), true, 2, keys[max(i-2, 0):i])
	}
}
