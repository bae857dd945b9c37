package tree

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/test/heaptest"
)

// insertionOrders returns permutations of the keys below count.
func insertionOrders(count int) map[string][]int {
	random := rand.New(rand.NewPCG(1, 2)).Perm(count)
	ascending := slices.Sorted(slices.Values(random))
	descending := slices.Clone(ascending)
	slices.Reverse(descending)
	return map[string][]int{"ascending": ascending, "descending": descending, "random": random}
}

func TestOldElementsAreGarbage(t *testing.T) {
	const count, keptEvery, elemBytes, overheadBytes = 6000, 100, 1024, 80
	for order, keys := range insertionOrders(count) {
		for change, replacement := range map[string]*[]byte{"replaced": new([]byte), "deleted": nil} {
			t.Run(order+"/"+change, func(t *testing.T) {
				heaptest.AtMost(t, count/keptEvery*elemBytes+count*overheadBytes, func() any {
					var tree Tree[int, []byte]
					for _, key := range keys {
						Update(&tree, key, new(make([]byte, elemBytes)))
					}
					for _, key := range keys {
						if key%keptEvery != 0 {
							Update(&tree, key, replacement)
						}
					}
					return &tree
				})
			})
		}
	}
}

func TestBytesPerEntry(t *testing.T) {
	const count = 50_000
	orders := insertionOrders(count)
	for _, test := range []struct {
		name              string
		inserted, deleted []int
		limit             int // an entry has 16 bytes
	}{
		{"ascending", orders["ascending"], nil, 22},
		{"descending", orders["descending"], nil, 22},
		{"random", orders["random"], nil, 27},
		{"half deleted", orders["ascending"], orders["random"][:count/2], 26},
	} {
		t.Run(test.name, func(t *testing.T) {
			heaptest.AtMost(t, (count-len(test.deleted))*test.limit, func() any {
				var tree Tree[int, int]
				for _, key := range test.inserted {
					Update(&tree, key, &key)
				}
				for _, key := range test.deleted {
					Update(&tree, key, nil)
				}
				return &tree
			})
		})
	}
}
