// Package adapter connects a statemachine.Machine with the engine, which does not import that package.
package adapter

import (
	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

// New returns m as the engine sees it. contract.As finds the optional methods of m, and of the
// machines that m wraps.
func New(m statemachine.Machine) contract.Machine { return &adapter{m} }

type adapter struct{ statemachine.Machine }

var (
	_ contract.Capturer = (*adapter)(nil)
	_ contract.Layered  = (*adapter)(nil)
	_ contract.Durable  = statemachine.Durable(nil)
)

func (a *adapter) Apply(meta contract.Meta, command []byte) ([]byte, error) {
	return a.Machine.Apply(statemachine.Meta(meta), command)
}

func (a *adapter) Capture(reserve contract.Reserve) contract.View {
	return contract.Capture(a.Machine, reserve)
}

func (a *adapter) Unwrap() statemachine.Machine { return a.Machine }

func (*adapter) Inner(layer any) any {
	if outer, ok := layer.(typed.Wrapper[statemachine.Machine]); ok {
		return outer.Unwrap()
	}
	return nil
}

// Innermost calls Unwrap repeatedly and returns the underlying state machine.
func Innermost(machine statemachine.Machine) statemachine.Machine {
	for {
		outer, ok := machine.(typed.Wrapper[statemachine.Machine])
		if !ok {
			return machine
		}
		machine = outer.Unwrap()
	}
}

// DurableOf returns the on-disk state of machine or of a machine that it wraps, or nil if the state is in memory.
func DurableOf(machine statemachine.Machine) statemachine.Durable {
	return typed.As[statemachine.Durable](machine)
}
