package vet

import (
	"cmp"
	"go/ast"
	"slices"
)

// accessorMode selects the accessors that the rules follow. An accessor is a function that returns an address within one of its
// arguments, such as func users(s *State) *Table { return &s.Users }.
type accessorMode uint8

const (
	noAccessors accessorMode = iota
	// certainAccessors are called by their declared names, and return such an address on every path. Only the rule for reads
	// follows them, because the other rules also rely on heuristics.
	certainAccessors
	// possibleAccessors may also return something else, or are called through a variable. Every finding is then uncertain.
	possibleAccessors
)

// accessed returns the argument within which the result of e lies, if e calls an accessor. Otherwise it returns nil.
func (p *program) accessed(e ast.Expr, depth int) ast.Expr {
	c, ok := e.(*ast.CallExpr)
	if !ok || p.follows == noAccessors {
		return nil
	}
	f, args := p.function(c.Fun), p.arguments(c)
	if f == nil || len(f.params) != len(args) {
		return nil
	}

	returns := slices.Collect(all[*ast.ReturnStmt](f.body))
	for i, param := range f.params {
		isAddress := func(r *ast.ReturnStmt) bool {
			return p.isInBody(r, f.body) && len(r.Results) == 1 && is[*ast.UnaryExpr](r.Results[0]) && p.isFrom(r.Results[0], param, depth)
		}
		isCertain := p.funcs[p.object(c.Fun)] != nil && every(returns, isAddress)
		if slices.ContainsFunc(returns, isAddress) && (isCertain || p.follows == possibleAccessors) {
			return args[i]
		}
	}
	return nil
}

// container is like operand, but also follows an accessor.
func (p *program) container(e ast.Expr) ast.Expr { return cmp.Or(operand(e), p.accessed(e, 12)) }
