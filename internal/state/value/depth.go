package value

import (
	"fmt"
	"unsafe"
)

const (
	// DepthMax limits the nesting of arguments and responses. It must be the same on all nodes.
	DepthMax = 1000
	// stateDepthMax limits the nesting of a state, which commands can deepen incrementally. Each level uses less than 1 KiB of
	// stack, and Go allows 250 MB per goroutine on 32-bit systems.
	stateDepthMax = 100_000
)

var (
	errDepth      = fmt.Errorf("value: nested deeper than %d, or a cycle of pointers", DepthMax)
	errStateDepth = fmt.Errorf("value: the state is nested deeper than %d: use a slice or a Map instead of a long linked list", stateDepthMax)
)

// depthError returns the error, if any, for a composite value at a depth of at least DepthMax.
func depthError(depth int, isState bool) error {
	switch {
	case !isState:
		return errDepth
	case depth >= stateDepthMax:
		return errStateDepth
	}
	return nil
}

// ancestor identifies a value that is being encoded.
type ancestor struct {
	of     *Type
	at     unsafe.Pointer
	length int // slices only
}

// checkDepth fails if the value is nested too deeply or is cyclic. Without cycle detection, a cycle would be encoded thousands of
// times before reaching the limit.
func (t *Type) checkDepth(e *encoder, at unsafe.Pointer) {
	if err := depthError(e.depth, e.isState); err != nil {
		e.fail(err)
		return
	}
	this := ancestor{of: t, at: at}
	switch v := t.variable(at); t.kind { // identify the target, since the variable may be a copy of a map element
	case KindSlice:
		this.at, this.length = v.UnsafePointer(), v.Len()
	case KindPointer, KindMap:
		this.at = v.UnsafePointer()
	}
	// Floyd's cycle detection: in a cycle, the values at some depths i and 2i are identical.
	i := e.depth - DepthMax
	e.path = append(e.path[:i], this)
	if i > 0 && e.path[i/2] == this {
		e.fail(fmt.Errorf("value: %v is part of a cycle of pointers: refer to values by key", e.field))
	}
}
