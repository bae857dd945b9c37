package statemachine

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/connectraft/connect/internal/state/typed"
)

// Methods declares the Apply and Query methods of an [Applier] as the commands "apply" and "query", which server.New serves.
// Use them to generate requests for package smtest, to watch a query, or to set options such as [Command.Requires] and pass them
// to server.Typed. If the machine is not a [Querier], query fails with [ErrNoQuery].
//
// Methods infers the types from newMachine, and does not call it.
func Methods[M Applier[C, R], C, R any](newMachine func() M) (apply, query *Command[M, C, R]) {
	apply, query = Write("apply", callApply[M, C, R]), Read("query", callQuery[M, C, R])
	attributeToMethods(reflect.TypeFor[M](), apply.untyped.declaration, query.untyped.declaration)
	apply.untyped.declaration.Query = query.untyped.declaration
	return apply, query
}

func callApply[M Applier[C, R], C, R any](machine M, meta Meta, command C) (R, error) {
	return machine.Apply(meta, command)
}

func callQuery[M, C, R any](machine M, command C) (none R, _ error) {
	if querier, ok := any(machine).(Querier[C, R]); ok {
		return querier.Query(command)
	}
	return none, ErrNoQuery
}

// attributeToMethods makes package smtest analyze and report the source of the machine's methods, not that of the adapters above.
func attributeToMethods(machine reflect.Type, apply, query *typed.Declaration) {
	if machine.Kind() == reflect.Interface {
		return // its methods have no source
	}
	if method, ok := machine.MethodByName("Apply"); ok {
		apply.Func = method.Func.Interface()
	}
	if method, ok := machine.MethodByName("Query"); ok && method.Type == reflect.TypeOf(query.Func) {
		query.Func = method.Func.Interface()
	}
}

// usesMethods reports whether the state is served through [Methods]. It is false if the declarations are invalid.
func (m *machine) usesMethods() bool {
	return m.commands != nil && slices.ContainsFunc(m.commands.declarations, func(d *typed.Declaration) bool { return d.Query != nil })
}

// checkSnapshotMethods returns an error if a machine that is not a [Snapshotter] was evidently meant to be one. Encoding it by
// reflection would silently ignore its methods, or omit its store.
func checkSnapshotMethods(machine any) error {
	const methods = "both Snapshot(io.Writer) error and Restore(io.Reader) error"
	if _, isStore := machine.(Store); isStore {
		return fmt.Errorf("statemachine: %T is a Store, so it must implement %s", machine, methods)
	}

	// The names must be constants, or the linker keeps every exported method of the program.
	_, hasSnapshot := reflect.TypeOf(machine).MethodByName("Snapshot")
	_, hasRestore := reflect.TypeOf(machine).MethodByName("Restore")
	if hasSnapshot || hasRestore {
		return fmt.Errorf("statemachine: %T has a method Snapshot or Restore, but does not implement %s: implement both, "+
			"or remove or rename them to let Connect write the snapshots", machine, methods)
	}
	return nil
}
