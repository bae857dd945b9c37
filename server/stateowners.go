package server

import (
	"fmt"
	"reflect"
	"runtime"
	"weak"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

// createMachine creates the service's machine for a group. It returns an error if the constructor
// has returned the same state for another group, because both would then apply their logs to it.
// It compares only the states' own addresses: they may point to the same constants.
func (s *Server) createMachine(group uint64) (statemachine.Machine, any, error) {
	machine, state, err := s.service.machines(group, s.service.commands.HasWaits())
	address := stateAddress(machine)
	if err != nil || address == nil {
		return machine, state, err
	}

	key := weak.Make(address)
	owner, isKnown := s.stateOwners.LoadOrStore(key, group)
	if !isKnown {
		runtime.AddCleanup(address, s.stateOwners.Delete, any(key))
	}

	// Shards start later and in the background, so their constructor is judged by its first call.
	isSharedByShards := s.backend.Config.Shards.Count > 0 && key == s.service.firstState
	if owner != group || isSharedByShards {
		return nil, nil, fmt.Errorf("server: the constructor has returned the same state for group %d as before: "+
			"every group and shard needs its own, so create a new state in each call", group)
	}
	return machine, state, nil
}

// checkGroup returns an error if the service has no state machine for a group.
func (s *Server) checkGroup(id uint64) error {
	_, _, err := s.createMachine(id)
	return err
}

// stateAddress returns the address of the user's state in a machine. It returns nil for a state
// that has none, or has size zero and may therefore share its address.
func stateAddress(machine statemachine.Machine) *byte {
	var state any = machine
	if holder := typed.As[typed.StateHolder](machine); holder != nil {
		state = holder.State()
	}
	if adapter, ok := state.(*databaseAdapter); ok {
		state = adapter.machine
	}

	v := reflect.ValueOf(state)
	if v.Kind() == reflect.Map || (v.Kind() == reflect.Pointer && v.Type().Elem().Size() > 0) {
		return (*byte)(v.UnsafePointer())
	}
	return nil
}
