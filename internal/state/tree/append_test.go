package tree

import (
	"maps"
	"math/rand/v2"
	"testing"
)

// Update appends ascending keys to the last leaf. That must not modify a clone, or misplace a key that is out of order.
func TestMostlyAscendingKeys(t *testing.T) {
	const count = 12_000
	r := rand.New(rand.NewPCG(1, 3))
	var tree Tree[int, int]
	model := map[int]int{}
	clones := map[*Tree[int, int]]map[int]int{&tree: model}
	for i := range count {
		e := Entry[int, int]{Key: i, Elem: r.Int()}
		if r.IntN(25) == 0 {
			e.Key -= r.IntN(4) // a duplicate, or a key that is out of order
		}

		model[e.Key] = e.Elem
		Update(&tree, e.Key, &e.Elem)
		if i%1999 == 0 {
			clones[new(Clone(&tree))] = maps.Clone(model)
		}
	}

	for clone, want := range clones {
		checkNode(t, clone.root, 1)
		checkContents(t, clone, want)
	}
}
