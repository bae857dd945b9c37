package statemachine

import (
	"cmp"
	"sync"

	"github.com/connectraft/connect/internal/typed/footprint"
	"github.com/connectraft/connect/internal/value"
)

// Replicas compare their states only if the types have the same value.Form, which includes unexported fields. These types give Map and
// Timers the same forms in every release, so that the comparison continues during a rolling upgrade. They must not change, and are
// never allocated. They also make a Map comparable exactly if its elements are.
type (
	mapForm[K cmp.Ordered, V any] struct {
		_ treeForm[K, V]
		_ uint64
		_ *indexForm[K]
		_ *frozenForm[K, V]
	}
	treeForm[K, V any] struct {
		_    uint64
		_    *nodeForm[pairForm[K, V]]
		_    int
		_    pairForm[K, V]
		_, _ int
		_, _ bool
	}
	nodeForm[T any] struct {
		_ uint64
		_ int
		_ []T
		_ *[]*nodeForm[T]
	}
	pairForm[K, V any] struct {
		_ struct{ _ V }
		_ K
	}
	frozenForm[K cmp.Ordered, V any] struct {
		_ *value.Guard
		_ *frozenForm[K, V]
		_ treeForm[K, V]
		_ bool
		_ K
		_ sync.Mutex
		_ map[K]value.Preserved
	}
	indexForm[K any] struct {
		_ uint64
		_ *footprint.Tracker
		_ *spanForm[K]
		_ []struct{ _, _ pointForm[K] }
	}
	spanForm[K any] struct {
		_    struct{ _, _ pointForm[K] }
		_    pointForm[K]
		_, _ *spanForm[K]
		_    uint64
		_    *footprint.Read
		_    *indexForm[K]
	}
	pointForm[K any] struct {
		_ placeForm
		_ int8
		_ K
	}
	placeForm int8

	timersForm[K cmp.Ordered] struct {
		_ Map[K, deadline]
		_ *queueForm[queuedForm[K]]
		_ map[K]bool
		_ *schedule
	}
	queueForm[T any] struct {
		_       uint64
		_       *sync.RWMutex
		_       *nodeForm[T]
		_       int
		_, _, _ bool
		_       func(a, b T) bool
		_       T
		_, _    int
	}
	queuedForm[K any] struct {
		_ deadline
		_ K
	}
)
