package server

import (
	"errors"
	"sync/atomic"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/statemachine"
)

// Typed makes a service out of a state and its typed commands. Go programs call it with the commands themselves, in
// another process through package client and in the same one through [Server]; redis-cli with words, which fill the
// fields of the arguments in their order; and anything else over HTTP with JSON, where the configuration names an
// address for it.
//
// newState returns a pointer to a state as a new cluster has it. Each group of the cluster has a state of its own.
func Typed[S any](newState func() S, commands ...statemachine.On[S]) Service {
	machines := func(uint64) (statemachine.Machine, error) { return statemachine.NewMachine(newState, commands...) }
	return typedService(machines, declarations(commands))
}

// isTyped reports whether all commands of the service are typed.
func (s Service) isTyped() bool {
	for _, spec := range s.commands {
		if spec.declaration == nil {
			return false
		}
	}
	return true
}

// typedSpec declares a typed command for those who send words.
func typedSpec(d *typed.Declaration) *CommandSpec {
	spec := &CommandSpec{name: d.Name, declaration: d, kind: kindWrite, isQuick: new(atomic.Bool)}
	if d.IsRead {
		spec.kind = kindRead
	}
	least, most := d.Words()
	spec.arity = 1 + least
	if most != least {
		spec.arity = -spec.arity
	}
	spec.most = most
	return spec
}

// refusal is the RESP form of an error that kept a command from entering the log.
func refusal(err error) string {
	if e, ok := errors.AsType[*statemachine.Error](err); ok {
		return e.Code() + " " + err.Error()
	}
	return "ERR " + err.Error()
}

// appendTypedAnswer appends the answer to a typed command in RESP: a struct is a map with the names of its fields.
func appendTypedAnswer(dst []byte, v resp.Version, d *typed.Declaration, answer []byte) []byte {
	tree, failure, err := d.Tree(answer)
	switch {
	case err != nil:
		return appendError(dst, err)
	case failure != nil:
		return resp.AppendError(dst, failure.Code+" "+failure.Text)
	}
	dst, _ = appendAnswer(dst, v, tree) // a tree has nothing without a form
	return dst
}
