package statemachine

import (
	"reflect"

	"github.com/connectraft/connect/internal/typed"
)

// Methods declares the Apply and Query methods of a [StateMachine] as the commands "apply" and "query", which server.New serves.
// Use them to generate requests for package smtest, to watch a query, or to set options such as [Command.Requires] and pass them
// to server.Typed. If the machine is not a [Querier], query fails with [ErrNoQuery].
//
// Methods infers the types from newMachine, and does not call it.
func Methods[M StateMachine[C, R], C, R any](newMachine func() M) (apply, query *Command[M, C, R]) {
	apply, query = Write("apply", callApply[M, C, R]), Read("query", callQuery[M, C, R])
	attributeToMethods(reflect.TypeFor[M](), apply.untyped.declaration, query.untyped.declaration)
	apply.untyped.declaration.Query = query.untyped.declaration
	return apply, query
}

func callApply[M StateMachine[C, R], C, R any](machine M, meta Meta, command C) (R, error) {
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
