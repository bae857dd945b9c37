package server

import (
	"errors"

	"github.com/connectraft/connect/internal/operate/stored"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/statemachine"
)

// Typed creates a service from a state and its typed commands. Go programs call the commands directly, through package
// client from another process and through [Server] from the same one. Redis clients send strings, which fill the fields of
// the arguments in order. Other programs send JSON over HTTP, if the configuration has an address for it.
//
// newState returns a pointer to the initial state. Each group of the cluster has a state of its own.
func Typed[S any](newState func() S, commands ...statemachine.On[S]) Service {
	create := func() (statemachine.Machine, error) { return statemachine.NewMachine(newState, commands...) }
	return typedService(create, func() stored.Types { return typesOfState(newState()) }, commands)
}

// OnDisk is [Typed] for a state on disk. newMachine makes a [statemachine.Durable] machine, as bolt.Buckets("held")
// does. It is called for each group and must touch no file: the node opens the state in its data directory.
func OnDisk[S any](newMachine func(...statemachine.On[S]) (statemachine.Machine, error), commands ...statemachine.On[S]) Service {
	create := func() (statemachine.Machine, error) { return newMachine(commands...) }
	state := stored.Types{State: value.OwnLayout("a state on disk"), IsOnDisk: true}
	return typedService(create, func() stored.Types { return state }, commands)
}

// typedService makes a service of typed commands. It makes one state machine on trial, so that a mistake shows before a
// cluster starts.
func typedService[S any](create func() (statemachine.Machine, error), state func() stored.Types,
	declared []statemachine.On[S]) Service {
	declarations := make([]*typed.Declaration, len(declared))
	for i, d := range declared {
		declarations[i] = d.Declaration()
	}
	table, tableErr := commands.NewTypedTable(declarations)
	machines := func(uint64, bool) (statemachine.Machine, any, error) {
		machine, err := create()
		return machine, nil, err
	}
	_, err := create()
	return Service{machines: machines, stateTypes: state, commands: table, err: errors.Join(tableErr, err)}
}
