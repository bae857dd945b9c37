package statemachine

import (
	"cmp"
	"math"
	"reflect"
	"unsafe"

	"github.com/tidwall/btree"
)

// timerQueue holds timers in firing order. The interface keeps the B-tree from being compiled in every package that uses a Timers.
type timerQueue interface {
	add(key packedKey, d deadline)
	remove(d deadline)
	first() (deadline, bool)
	nextOrder(unixNano int64) uint64
	ascend(from deadline, yield func(packedKey, deadline) bool)
}

// packedKey holds a key of any ordered type. Unlike an interface value, it needs no allocation.
type packedKey struct {
	text   string
	number uint64
}

// keyIn returns the part of p that holds a K. Every ordered type is a string, or a number of at most 64 bits.
//
// The cast is safe because K has the layout of text, or else has no pointers and at most the size and alignment of number. A
// smaller K occupies the first bytes of number, whose value then depends on the byte order. So number may be copied, but must be
// interpreted only as the K that was packed. The result aliases p.
func keyIn[K cmp.Ordered](p *packedKey) *K {
	if reflect.TypeFor[K]().Kind() == reflect.String {
		return (*K)(unsafe.Pointer(&p.text))
	}
	return (*K)(unsafe.Pointer(&p.number))
}

func packKey[K cmp.Ordered](key K) (p packedKey) {
	*keyIn[K](&p) = key
	return p
}

func newTimerQueue(keyType reflect.Type) timerQueue {
	if keyType.Kind() == reflect.String {
		return newTimerTree[string]()
	}
	return newTimerTree[uint64]()
}

// timerTree implements timerQueue. It stores only the field of a packedKey that has type T.
type timerTree[T string | uint64] struct{ tree *btree.BTreeG[queuedTimer[T]] }

type queuedTimer[T any] struct {
	at  deadline
	key T
}

func newTimerTree[T string | uint64]() timerQueue {
	less := func(a, b queuedTimer[T]) bool { return a.at.compare(b.at) < 0 }
	return timerTree[T]{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

func (t timerTree[T]) add(key packedKey, d deadline) { t.tree.Set(queuedTimer[T]{d, *keyIn[T](&key)}) }
func (t timerTree[T]) remove(d deadline)             { t.tree.Delete(queuedTimer[T]{at: d}) }

func (t timerTree[T]) first() (deadline, bool) {
	timer, ok := t.tree.Min()
	return timer.at, ok
}

func (t timerTree[T]) nextOrder(unixNano int64) (order uint64) {
	t.tree.Descend(queuedTimer[T]{at: deadline{unixNano, math.MaxUint64}}, func(last queuedTimer[T]) bool {
		if last.at.UnixNano == unixNano {
			order = last.at.Order + 1
		}
		return false
	})
	return order
}

func (t timerTree[T]) ascend(from deadline, yield func(packedKey, deadline) bool) {
	t.tree.Ascend(queuedTimer[T]{at: from}, func(timer queuedTimer[T]) bool { return yield(packKey(timer.key), timer.at) })
}
