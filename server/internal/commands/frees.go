package commands

import (
	"slices"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/typed/block"
)

// Frees reports whether an encoded write is accepted while memory is short: it is declared to free memory, or is a transaction of such
// writes and reads, or is a tick, which lets data expire.
func (t Table) Frees(command []byte) bool {
	if block.Is(command) {
		b, err := block.Parse(command)
		mayGrow := func(p block.Part) bool { return !p.IsRead && !t.declaresFrees(p.Command) }
		return err == nil && !slices.ContainsFunc(b.Parts, mayGrow)
	}
	return typed.IsTick(command) || t.declaresFrees(command)
}

func (t Table) declaresFrees(command []byte) bool {
	name, _, err := typed.Split(command)
	if err != nil {
		_, name, _, _ = wire.ParseCommand(command) // a malformed command has no declared name
	}
	spec := t[string(name)]
	return spec != nil && spec.Frees
}
