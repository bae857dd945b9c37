package commands

import (
	"slices"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/typed"
)

// Frees reports whether an encoded write is accepted at the memory limit. That applies to writes declared with Frees, to
// transactions with no other writes, and to ticks, which expire data.
func (t Table) Frees(command []byte) bool {
	if txn.Is(command) {
		b, err := txn.Parse(command)
		mayGrow := func(p txn.Part) bool { return !p.IsRead && !t.declaresFrees(p.Command) }
		return err == nil && !slices.ContainsFunc(b.Parts, mayGrow)
	}
	return typed.IsTick(command) || t.declaresFrees(command)
}

func (t Table) declaresFrees(command []byte) bool {
	spec := t.specOf(command)
	return spec != nil && spec.Frees
}

// Name describes an encoded command for operators, without its arguments.
func (t Table) Name(command []byte) string {
	switch spec := t.specOf(command); {
	case spec != nil:
		return spec.Name
	case txn.Is(command):
		return "a transaction"
	}
	return "a timer, effect, watch or upgrade"
}

// specOf returns the declaration of an encoded command, or nil.
func (t Table) specOf(command []byte) *Spec {
	name, _, err := typed.Split(command)
	if err != nil {
		_, name, _, _ = wire.ParseCommand(command) // a malformed command has no declared name
	}
	return t[string(name)]
}

// Allocates returns a function that estimates the allocation of an encoded write, up to the memory limit. It returns nil without a limit.
func (t Table) Allocates(limit int64) func(command []byte) int64 {
	if limit == 0 {
		return nil
	}
	return func(command []byte) (bytes int64) {
		defer func() {
			if recover() != nil { // the service's estimate must not stop the event loop
				bytes = limit
			}
		}()
		return t.allocates(command, limit)
	}
}

func (t Table) allocates(command []byte, limit int64) (bytes int64) {
	if b, err := txn.Parse(command); err == nil {
		for _, p := range b.Parts {
			bytes = min(bytes+t.allocates(p.Command, limit), limit)
		}
		return bytes
	}
	if typed.Is(command) {
		return 0
	}
	setting, name, args, err := wire.ParseCommand(command)
	spec := t[string(name)]
	if err != nil || spec == nil || spec.Allocates == nil || !spec.Accepts(spec.NameArgs()+len(args)) {
		return 0
	}
	return min((*spec.Allocates)(Request{Name: spec.Name, Args: args, Setting: setting, HasCaller: spec.HasCaller}), limit)
}
