package vet

import (
	"fmt"
	"go/ast"
	"path/filepath"
	"slices"
)

// Command identifies a typed command of a running test.
type Command struct {
	Name   string
	IsRead bool
	// IsVolatile is set for a read whose response need not follow from the state.
	IsVolatile bool
	Func       Func
}

// CheckBolt returns the unsafe uses of bbolt that a command reaches. It needs the types of [LoadTested].
func (s *Source) CheckBolt(c Command) (_ []Finding, err error) {
	defer recoverInto(&err)
	p := *s.program
	p.findings = map[line]Finding{}
	k, title := write, fmt.Sprintf("the write %q", c.Name)
	if c.IsRead {
		k, title = read, fmt.Sprintf("the read %q", c.Name)
	}
	if c.IsVolatile {
		k = volatile
	}
	if entry := s.entryOf(c, title); entry != nil {
		for _, reached := range p.reach(entry, title) {
			p.checkBolt(k, reached)
		}
	}
	return p.sortedFindings(), nil
}

// entryOf returns the code of a command, or nil. The position comes first, because tests may declare a name several times.
func (s *Source) entryOf(c Command, title string) ast.Node {
	if n := s.find(c.Func); n != nil && filepath.IsAbs(c.Func.File) {
		return n
	}
	// A method value has no position, and -trimpath changes the names of files.
	if i := slices.IndexFunc(s.roots, func(r *root) bool { return r.title == title }); i >= 0 {
		return s.roots[i].entry
	}
	return nil
}
