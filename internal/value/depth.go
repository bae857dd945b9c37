package value

import (
	"errors"
	"fmt"
	"unsafe"
)

const (
	// depthMax bounds how deep arguments and answers may be nested. All nodes have to agree on it.
	depthMax = 1000
	// stateDepthMax is the bound for a state, which commands may make deeper step by step. A level takes less than a KiB of the
	// stack, and Go allows a goroutine 250 MB on 32-bit systems.
	stateDepthMax = 100_000
)

var (
	errDepth      = fmt.Errorf("value: nested deeper than %d, or a cycle of pointers", depthMax)
	errStateDepth = fmt.Errorf("value: the state is nested deeper than %d: use a slice or a Map instead of a long linked list", stateDepthMax)
	errCycle      = errors.New("value: the state has a cycle of pointers")
)

// depthError returns the error for a value with parts at a depth of depthMax or more, or nil.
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
	length int // of a slice
}

// checkDepth fails if the value is too deep, or a part of itself. Without the latter check, everything in a cycle would
// be written thousands of times.
func (t *Type) checkDepth(e *encoder, at unsafe.Pointer) {
	if err := depthError(e.depth, e.isState); err != nil {
		e.fail(err)
		return
	}
	this := ancestor{of: t, at: at}
	switch v := t.variable(at); t.kind { // the variable itself may be a copy, as the elements of maps are
	case kindSlice:
		this.at, this.length = v.UnsafePointer(), v.Len()
	case kindPointer, kindMap:
		this.at = v.UnsafePointer()
	}
	// Floyd's method: in a cycle, the values at some depth and at twice that depth are the same.
	i := e.depth - depthMax
	e.path = append(e.path[:i], this)
	if i > 0 && e.path[i/2] == this {
		e.fail(errCycle)
	}
}
