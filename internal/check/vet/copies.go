package vet

import (
	"go/ast"
	"go/types"
	"slices"
)

// checkCopies reports a change of a copied struct that is not used afterwards.
func (p *program) checkCopies(r *root, s step) {
	isCommand := r.isPlain() && contains(s.node, r.fn.body.Pos())
	for id := range all[*ast.Ident](s.node) {
		v, ok := p.Defs[id].(*types.Var)
		if !ok || !isLocal(v) || v.Kind() == types.ResultVar || !is[*types.Struct](v.Type().Underlying()) {
			continue
		}
		isState := isCommand && v == r.fn.params[0]
		remedy := "Use a pointer: *" + types.TypeString(v.Type(), types.RelativeTo(v.Pkg())) + "."
		if v.Kind() == types.LocalVar {
			remedy = "Store the copy back, with Set or an assignment."
			if len(p.values[v]) != 1 || operand(p.values[v][0]) == nil && !is[*ast.Ident](p.values[v][0]) && p.call(p.values[v][0], getters) == nil {
				continue
			}
		}
		// An answer does not keep a change of the state, but it may be what a change of the arguments is for.
		answers := isCommand && v.Kind() == types.LocalVar && p.isFrom(p.values[v][0], r.fn.params[0], 12) && !p.changes(s.node, r.fn.params[0], 3)
		i := slices.IndexFunc(p.uses[v], p.setsField)
		if i < 0 {
			continue
		}
		change := p.uses[v][i]
		isLost := every(p.uses[v], func(use *ast.Ident) bool {
			isEarlier := use.Pos() < change.Pos() && !p.mayComeAgain(use, v)
			return isEarlier || p.setsField(use) || p.isOnlyLogged(use) && !is[*ast.AssignStmt](enclosing[ast.Stmt](p, use)) ||
				answers && is[*ast.ReturnStmt](enclosing[ast.Stmt](p, use)) || contains(enclosing[ast.Stmt](p, change), use.Pos())
		})
		if isLost || isState {
			p.report(change, s.chain, v.Name()+" is a copy, so this change is lost", remedy)
		}
	}
}

// mayComeAgain reports whether a use of v may see what later lines do to it: in a loop, a closure or through a pointer.
func (p *program) mayComeAgain(use ast.Node, v types.Object) bool {
	for n := p.parent[use]; n != nil && !contains(n, v.Pos()); n = p.parent[n] {
		if is[*ast.ForStmt](n) || is[*ast.RangeStmt](n) || is[*ast.FuncLit](n) || is[*ast.UnaryExpr](n) && operand(n.(ast.Expr)) != nil {
			return true
		}
	}
	return false
}

// setsField reports whether a use of a struct variable assigns to one of its own fields, directly or with a method that does only that.
func (p *program) setsField(use *ast.Ident) bool {
	e := p.ownField(use)
	if statement, ok := enclosing[ast.Stmt](p, e).(*ast.ExprStmt); ok {
		c, ok := statement.X.(*ast.CallExpr)
		if !ok || p.receiver(c) != e || p.isReference(e) || p.funcs[p.object(c.Fun)] == nil {
			return false
		}
		f := p.funcs[p.object(c.Fun)]
		return len(f.body.List) > 0 && every(f.body.List, func(s ast.Stmt) bool {
			targets := p.targets(s, 0)
			return len(targets) == 1 && is[*ast.SelectorExpr](targets[0]) && p.object(operand(targets[0])) == f.params[0]
		})
	}
	return e != ast.Expr(use) && !is[*ast.CallExpr](p.parent[e]) && slices.Contains(p.targets(p.parent[e], 0), e)
}

// ReceiverChange is a change to a field of a value receiver.
type ReceiverChange struct {
	Method, Receiver, Field, Place string
	// IsCall is set for a call of the field's Set, Put, Delete, DeleteFunc or DeleteFrom method, and unset for an assignment.
	IsCall bool
}

// ReceiverChanges returns the changes that a method makes to its receiver, if that is a value of the named type.
func (s *Source) ReceiverChanges(method Func, typeName string) (changes []ReceiverChange) {
	d, _ := s.find(method).(*ast.FuncDecl)
	if d == nil || d.Recv == nil || len(d.Recv.List[0].Names) == 0 || types.ExprString(d.Recv.List[0].Type) != typeName {
		return nil
	}
	for _, use := range s.uses[s.object(d.Recv.List[0].Names[0])] {
		field, ok := s.parent[use].(*ast.SelectorExpr)
		if !ok {
			continue
		}
		isCall := matches(s.selected(field.Sel), "Set Put Delete DeleteFunc DeleteFrom")
		targets := s.targets(enclosing[ast.Stmt](s.program, field), 0)
		isAssigned := slices.Contains(targets, ast.Expr(field)) || slices.Contains(targets, s.ownField(use))
		if isCall || isAssigned {
			changes = append(changes, ReceiverChange{d.Name.Name, use.Name, field.Sel.Name, s.shortPlace(use), isCall})
		}
	}
	return changes
}
