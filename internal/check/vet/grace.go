package vet

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"
)

// checkGraces reports the writes that set a timer with a grace period, unless one of them has Frees.
// The others then start the timer, and may well grow the state.
func (p *program) checkGraces() {
	for grace := range all[*ast.CallExpr](p.sources...) {
		if p.call(grace, "statemachine.Grace") == nil {
			continue
		}

		field := p.timersOf(grace.Args[0])
		writes := slices.DeleteFunc(slices.Clone(p.roots), func(r *root) bool {
			return field == nil || r.kind != write || r.state == nil || !p.setsTimer(r, field)
		})
		if slices.ContainsFunc(writes, p.mayFree) {
			continue
		}
		for _, r := range writes {
			p.advise(r.entry, fmt.Sprintf("%s sets a timer of %s, which has a grace period, but lacks Frees: a cluster that is "+
				"short of memory or disk space rejects the write, while the timer still fires", r.title, field.Name()),
				"Mark the write that postpones the timer with Frees(), or use statemachine.Lease.")
		}
	}
}

// timersOf returns the field whose address the accessor of a Timer returns, or nil.
func (p *program) timersOf(declaration ast.Expr) types.Object {
	timer := p.call(p.resolve(declaration), "statemachine.Timer")
	if timer == nil {
		return nil
	}
	if accessor := p.function(timer.Args[1]); accessor != nil {
		for address := range all[*ast.UnaryExpr](accessor.body) {
			return p.object(address.X)
		}
	}
	return nil
}

// setsTimer reports whether a write reaches a call of Set on a Timers field.
func (p *program) setsTimer(r *root, field types.Object) bool {
	return slices.ContainsFunc(p.reach(r.entry, r.title), func(s step) bool {
		return has(s.node, func(c *ast.CallExpr) bool {
			return p.call(c, "statemachine.Timers.Set") != nil && p.object(p.receiver(c)) == field
		})
	})
}

// mayFree reports whether a write has Frees, or could have it where the source does not show it.
func (p *program) mayFree(r *root) bool {
	declaration := p.call(p.parent[r.entry], "statemachine.Write")
	if declaration == nil { // the method Apply
		return true
	}

	for v, command := range p.commands {
		marks := func(use *ast.Ident) bool { return p.isMarkedFrees(p.qualified(use)) }
		if command == r && slices.ContainsFunc(p.uses[v], marks) {
			return true
		}
	}
	return p.isMarkedFrees(declaration)
}

// isMarkedFrees reports whether the chain of method calls on a command includes Frees.
func (p *program) isMarkedFrees(command ast.Node) bool {
	method, isChained := p.parent[command].(*ast.SelectorExpr)
	return isChained && (method.Sel.Name == "Frees" || p.isMarkedFrees(p.parent[method]))
}
