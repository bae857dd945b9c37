package statemachine

import (
	"cmp"
	"math"
	"reflect"
	"slices"
	"testing"
)

func TestTimerQueuePreservesKeys(t *testing.T) {
	type name string
	checkQueuedKeys[name](t, "b", "", "a")
	checkQueuedKeys[int8](t, -1, math.MinInt8, math.MaxInt8)
	checkQueuedKeys[uint64](t, math.MaxUint64, 0)
	checkQueuedKeys[float32](t, -1.5, math.MaxFloat32)
}

func checkQueuedKeys[K cmp.Ordered](t *testing.T, keys ...K) {
	t.Helper()
	queue := newTimerQueue(reflect.TypeFor[K]())
	for _, key := range keys {
		queue.add(packKey(key), deadline{Order: queue.nextOrder(0)})
	}
	var got []K
	queue.ascend(deadline{}, func(key packedKey, _ deadline) bool {
		got = append(got, *keyIn[K](&key))
		return true
	})
	if !slices.Equal(got, keys) {
		t.Errorf("the queue has the keys %v, want %v", got, keys)
	}
}
