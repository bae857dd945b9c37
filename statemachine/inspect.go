package statemachine

import (
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/state/typed"
)

// Other packages find these interfaces by type assertion.
var (
	_    typed.Machine       = (*machine)(nil)
	_    typed.Declarer      = (*machine)(nil)
	_    typed.Sampler       = (*machine)(nil)
	_    shard.TopicRetainer = (*machine)(nil)
	_    shard.WorkLister    = (*machine)(nil)
	_    contract.Freezer    = Freezer(nil)
	_, _ inMemory            = (*machine)(nil), (*wrapped[any, any])(nil)
)

// inMemory has the optional methods of both machines of this package.
type inMemory interface {
	Freezer
	Hasher
	typed.StateHolder
	typed.Scheduler
	contract.RunningReporter
	shard.StateHolder
}

// Package smtest finds the methods in this file by type assertion, to name the field and the line of a mistake.

// State returns the present state.
func (m *machine) State() any       { return m.state }
func (t *wrapped[C, R]) State() any { return t.machine }

// Declared returns the function that makes a new state, and the commands in the order of their names.
func (m *machine) Declared() (newState any, commands []*typed.Declaration) {
	for _, name := range slices.Sorted(maps.Keys(m.commands.bindings)) {
		commands = append(commands, m.commands.bindings[name].Declaration())
	}
	return m.constructor, commands
}

// EffectNames returns the name of each outbox's effect, by typed.Field.Position. It is for package server.
func (m *machine) EffectNames() map[string]string {
	fields, _ := typed.FindFields(m.state, "Outbox") // initFields has reported the error
	names := map[string]string{}
	for i, e := range m.effects {
		names[fields[i].Position] = e.declaration.Name
	}
	return names
}

func (b *bound) Declaration() *typed.Declaration { return b.command.declaration }
