package tree

import "testing"

// Drain yields the entries of a clone in order, while the original changes. Get finds exactly those that remain.
func TestDrain(t *testing.T) {
	for _, keys := range []int{0, 1, splitSize, 5000} {
		var original Tree[int, int]
		want := map[int]int{}
		for key := range keys {
			Update(&original, key, &key)
			want[key] = key
		}
		clone := Clone(&original)

		var first Entry[int, int]
		for key := range keys {
			if changed := key * 7 % keys; changed < keys/2 { // the other leaves stay shared
				Update(&original, changed, new(-1))
				want[changed] = -1
			}
			if elem, ok := Get(&clone, key); !ok || elem != key {
				t.Fatalf("Get(%d) = %d, %v before the key was drained", key, elem, ok)
			}
			if ok := Drain(&clone, &first); !ok || first != (Entry[int, int]{key, key}) {
				t.Fatalf("Drain = %v, %v, want key %d", first, ok, key)
			}
			if _, ok := Get(&clone, key); ok {
				t.Fatalf("Get(%d) finds a drained key", key)
			}
		}

		if Drain(&clone, &first) || clone.root != nil {
			t.Errorf("drained tree = %+v, want no root", clone)
		}
		checkNode(t, original.root, 1)
		checkContents(t, &original, want)
	}
}
