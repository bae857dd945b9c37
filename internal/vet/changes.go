package vet

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
)

// checkChanges applies the rules for how a command changes its state.
func (p *program) checkChanges() {
	for _, r := range p.roots {
		switch {
		case r.kind == local:
			p.checkLocalChanges(r)
		case !r.isPlain():
		case r.kind == write:
			p.checkRollback(r)
		case p.method(r.state, nil, "Snapshot") == nil: // else the state may have caches that are not replicated
			for n := range ast.Preorder(r.fn.body) {
				if target := p.changeOf(n, r.fn.params[0], 3); target != nil {
					p.report(n, r.chain(), fmt.Sprintf("a read changes the state through %s: only the node that serves the read is "+
						"modified, so the replicas diverge", types.ExprString(target)),
						"Change a copy, or declare the command with statemachine.Write.")
				}
			}
		}
	}
}

// checkLocalChanges reports an effect or WhileLeader function that changes the state, which it can reach only through a receiver or
// a variable outside its body.
func (p *program) checkLocalChanges(r *root) {
	fn := p.function(r.entry.(ast.Expr))
	if fn == nil {
		return
	}
	for n := range ast.Preorder(fn.body) {
		for _, target := range p.targets(n, 3) {
			isInState := is[*ast.CallExpr](n) && p.isState(target)
			base := target
			for operand(base) != nil {
				base = operand(base)
				isInState = isInState || p.isState(base)
			}
			if v := p.object(base); isInState && v != nil && !contains(fn.body, v.Pos()) {
				p.advise(n, fmt.Sprintf("an effect or WhileLeader function changes the state through %s: it runs only on the leader, "+
					"so the replicas diverge", types.ExprString(target)),
					"Return a result and make the change in the effect's result handler, or send a write through the Caller.")
			}
		}
	}
}

// isState reports whether e points to a struct that is the state of a command, and in which every field is replicated.
func (p *program) isState(e ast.Expr) bool {
	t := p.TypeOf(e)
	if t == nil || !is[*types.Struct](pointee(t).Underlying()) || p.method(t, nil, "Snapshot") != nil {
		return false
	}
	return slices.ContainsFunc(p.roots, func(r *root) bool { return r.state != nil && types.Identical(r.state, t) })
}

// bookkeeping matches the names of what a write may well change although it refuses the caller.
var bookkeeping = regexp.MustCompile(`(?i)log|audit|histor|attempt|tries|fail|seen|stats|last|request|event|hits|expire|prune|touch`)

// checkRollback reports a write that returns an error when it is half done.
func (p *program) checkRollback(r *root) {
	if has(r.fn.body, func(*ast.DeferStmt) bool { return true }) { // it may undo the change
		return
	}
	state := r.fn.params[0]
	for block := range all[*ast.BlockStmt](r.fn.body) {
		loop, _ := p.parent[block].(*ast.RangeStmt)
		isBatch := loop != nil && p.mentions(loop.X, r.fn.params[2]) && !p.mentions(loop.X, state) &&
			!has(block, func(b *ast.BranchStmt) bool { return b.Tok == token.BREAK })
		for i, s := range block.List {
			change, target := p.workOf(s, r)
			if change == nil {
				continue
			}
			for j, later := range block.List {
				guard, refusal := p.refusal(later, state)
				if refusal == nil {
					continue
				}
				isHalfDone := slices.ContainsFunc(block.List[j:], func(s ast.Stmt) bool { return p.firstChange(s, state, 3) != nil })
				isTested := has(guard.Cond, func(e ast.Expr) bool { return types.ExprString(e) == types.ExprString(target) })
				isUndone := j > i && slices.ContainsFunc(block.List[i+1:j], func(s ast.Stmt) bool { return p.undoes(s, target, state) })
				if j > i && (isHalfDone || isTested) && !isUndone || isBatch && p.isEmpty(refusal.Results[0]) {
					p.report(change, r.chain(), fmt.Sprintf("this change is not rolled back when the write returns the error at %s",
						p.place(refusal)), "Check everything first, and change the state afterwards.")
				}
			}
		}
	}
}

func (p *program) undoes(s ast.Stmt, target ast.Expr, state types.Object) bool {
	return has(s, func(n ast.Node) bool {
		other := p.changeOf(n, state, 0)
		return other != nil && types.ExprString(other) == types.ExprString(target)
	})
}

// workOf returns the change by which a statement does what the arguments ask for, and what it changes.
func (p *program) workOf(s ast.Stmt, r *root) (change ast.Node, target ast.Expr) {
	change = s
	switch s := s.(type) {
	case *ast.ExprStmt:
		change = s.X
	case *ast.IfStmt: // if err := s.debit(a); err != nil
		if a, ok := s.Init.(*ast.AssignStmt); ok {
			change = a.Rhs[0]
		}
	case *ast.IncDecStmt:
		if s.Tok == token.INC { // counting refused calls too is common
			return nil, nil
		}
	}
	if target = p.changeOf(change, r.fn.params[0], 1); target == nil || !p.mentions(change, r.fn.params[2]) {
		return nil, nil
	}
	name := types.ExprString(target)
	if c, ok := change.(*ast.CallExpr); ok && p.funcs[p.object(c.Fun)] != nil {
		name = types.ExprString(c.Fun)
		for param := range p.bindings(c) { // a helper that changes only under a condition is often housekeeping
			if slices.ContainsFunc(p.funcs[p.object(c.Fun)].body.List, func(s ast.Stmt) bool {
				return (is[*ast.AssignStmt](s) || is[*ast.ExprStmt](s)) && p.firstChange(s, param, 0) != nil
			}) && !p.mentions(c, r.fn.params[1]) && !bookkeeping.MatchString(name) {
				return change, target
			}
		}
		return nil, nil
	}
	if bookkeeping.MatchString(name) {
		return nil, nil
	}
	return change, target
}

// refusal returns a statement of the form if … { return …, err } that undoes nothing, where err is an answer of the service.
func (p *program) refusal(s ast.Stmt, state types.Object) (*ast.IfStmt, *ast.ReturnStmt) {
	guard, ok := s.(*ast.IfStmt)
	if !ok || len(guard.Body.List) == 0 || p.firstChange(guard.Body, state, 3) != nil {
		return nil, nil
	}
	last, ok := guard.Body.List[len(guard.Body.List)-1].(*ast.ReturnStmt)
	if !ok || len(last.Results) != 2 || !p.isAnswer(last.Results[1], 3) {
		return nil, nil
	}
	return guard, last
}

// isAnswer reports whether the service has made an error itself, and does not pass on a failure of its store.
func (p *program) isAnswer(err ast.Expr, depth int) bool {
	c, ok := p.resolve(err).(*ast.CallExpr)
	if !ok || depth == 0 {
		return false
	}
	if f := p.funcs[p.object(c.Fun)]; f != nil {
		return has(f.body, func(r *ast.ReturnStmt) bool {
			return len(r.Results) > 0 && p.isAnswer(r.Results[len(r.Results)-1], depth-1)
		})
	}
	return p.call(c, "errors.New fmt.Errorf statemachine.NewError") != nil &&
		!has(c, func(id *ast.Ident) bool {
			return isLocal(p.Uses[id]) && types.Unalias(p.TypeOf(id)).String() == "error"
		})
}
