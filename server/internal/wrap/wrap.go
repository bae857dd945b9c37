// Package wrap is for the parts of a server that put themselves between the node and a state machine.
package wrap

import (
	"io"

	"github.com/connectraft/connect/statemachine"
)

// Machine passes on a machine with its optional capabilities. A wrapper embeds it, and overrides what it needs to see.
type Machine struct{ statemachine.Machine }

// Freeze passes on the capability of the machine.
func (m Machine) Freeze() func(io.Writer) error { return statemachine.FreezeOf(m.Machine) }

// Unwrap returns the machine, which may keep its state on disk.
func (m Machine) Unwrap() statemachine.Machine { return m.Machine }

// Wrapped is Unwrap for callers that must not look inside a wrapper of the service.
func (m Machine) Wrapped() statemachine.Machine { return m.Machine }

// Hash passes on the capability of the machine.
func (m Machine) Hash() uint64 {
	if h, ok := m.Machine.(statemachine.Hasher); ok {
		return h.Hash()
	}
	return 0
}
