package vet

import (
	"context"
	"fmt"
	"go/ast"
	"path/filepath"
	"slices"
)

// Tested is the source of a package, of its tests, and of the packages of the same module that they import.
type Tested struct{ program *program }

// Command identifies a typed command of a running test.
type Command struct {
	Name   string
	IsRead bool
	// IsVolatile is set for a read whose response need not follow from the state.
	IsVolatile bool
	// File and Line are where its function begins, according to the runtime.
	File string
	Line int
}

// LoadTested reads the package in dir with its tests.
func LoadTested(ctx context.Context, dir string) (_ *Tested, err error) {
	defer recoverInto(&err)
	p, err := load(ctx, dir, []string{"."}, true)
	if err != nil {
		return nil, err
	}
	p.index()
	p.findRoots()
	return &Tested{p}, nil
}

// CheckBolt returns the unsafe uses of bbolt that a command reaches. It may be called concurrently.
func (t *Tested) CheckBolt(c Command) (_ []Finding, err error) {
	defer recoverInto(&err)
	p := *t.program
	p.findings = map[line]Finding{}
	k, title := write, fmt.Sprintf("the write %q", c.Name)
	if c.IsRead {
		k, title = read, fmt.Sprintf("the read %q", c.Name)
	}
	if c.IsVolatile {
		k = volatile
	}
	if entry := p.entryOf(c, title); entry != nil {
		for _, s := range p.reach(entry, title) {
			p.checkBolt(k, s)
		}
	}
	return p.sortedFindings(), nil
}

// entryOf returns the code of a command, or nil. The position comes first, because tests may declare a name several times.
func (p *program) entryOf(c Command, title string) ast.Node {
	for _, file := range p.sources {
		if p.files.File(file.Pos()).Name() != filepath.Clean(c.File) {
			continue
		}
		for n := range ast.Preorder(file) {
			isFunction := is[*ast.FuncDecl](n) || is[*ast.FuncLit](n)
			if isFunction && p.lineOf(n.Pos()).number == c.Line {
				return n
			}
		}
	}
	// A method value has no position, and -trimpath changes the names of files.
	if i := slices.IndexFunc(p.roots, func(r *root) bool { return r.title == title }); i >= 0 {
		return p.roots[i].entry
	}
	return nil
}
