package vet

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// typedCall is a statement of the form answer, err := Command.Call(ctx, caller, args).
type typedCall struct {
	*ast.CallExpr
	command     *root
	answer, err types.Object // nil if discarded
}

func (p *program) checkCallers() {
	for _, f := range p.declared {
		var calls []typedCall
		for c := range all[*ast.CallExpr](f.body) {
			if p.call(c, "statemachine.Command.Call") == nil || len(c.Args) != 3 {
				continue
			}
			call := typedCall{CallExpr: c, command: p.commands[p.object(p.receiver(c))]}
			if call.command == nil || !call.command.isPlain() {
				continue
			}
			if a, ok := p.parent[c].(*ast.AssignStmt); ok && len(a.Lhs) == 2 {
				call.answer, call.err = p.object(a.Lhs[0]), p.object(a.Lhs[1])
			}
			p.checkSentinels(call)
			if call.command.kind == write {
				p.checkRetry(call)
				for _, earlier := range calls {
					p.checkRace(earlier, call)
				}
			}
			calls = append(calls, call)
		}
	}
}

// checkRetry reports a loop that sends the same write until it succeeds, whatever the error was.
func (p *program) checkRetry(c typedCall) {
	loop := p.parent[c.CallExpr]
	for loop != nil && !is[*ast.ForStmt](loop) && !is[*ast.RangeStmt](loop) {
		loop = p.parent[loop]
	}
	if loop == nil || c.err == nil || !p.accumulates(c.command) {
		return
	}
	varies := has(c.Args[2], func(id *ast.Ident) bool {
		o := p.object(id)
		return isLocal(o) && (contains(loop, o.Pos()) || slices.ContainsFunc(p.values[o], func(e ast.Expr) bool { return contains(loop, e.Pos()) }))
	})
	repeats := false
	for _, use := range p.uses[c.err] {
		test, isTest := p.parent[use].(*ast.BinaryExpr)
		switch {
		case !contains(loop, use.Pos()):
		case isTest && p.Types[test.Y].IsNil():
			repeats = repeats || p.leavesOnlyOnSuccess(test, loop)
		case !p.isOnlyLogged(use) && !is[*ast.ReturnStmt](enclosing[ast.Stmt](p, use)) && !is[*ast.AssignStmt](p.parent[use]):
			return // the loop looks at the error
		}
	}
	if repeats && !varies {
		p.report(c, nil, fmt.Sprintf("the loop retries %s after any error: a call whose outcome is unknown may have been applied, "+
			"and the next Call is a second write", c.command.title),
			"Call once, with a longer deadline: the client retries safely by itself. Or retry only after errors that guarantee that the "+
				"write was not applied.")
	}
}

// leavesOnlyOnSuccess reports whether a comparison of an error with nil ends the loop if there is no error, and else goes on.
func (p *program) leavesOnlyOnSuccess(test *ast.BinaryExpr, loop ast.Node) bool {
	leaves := func(b *ast.BlockStmt) bool {
		if len(b.List) == 0 {
			return false
		}
		branch, ok := b.List[len(b.List)-1].(*ast.BranchStmt)
		return ok && branch.Tok == token.BREAK || is[*ast.ReturnStmt](b.List[len(b.List)-1])
	}
	switch s := enclosing[ast.Stmt](p, test).(type) {
	case *ast.ForStmt:
		return s == loop && test.Op == token.NEQ
	case *ast.IfStmt:
		if test.Op == token.EQL {
			return leaves(s.Body)
		}
		block, ok := p.parent[s].(*ast.BlockStmt)
		return ok && leaves(block) && has(s.Body, func(b *ast.BranchStmt) bool { return b.Tok == token.CONTINUE })
	}
	return false
}

// accumulates reports whether applying a write twice does more than applying it once: it adds or appends, and has no branch
// that could recognize a repetition.
func (p *program) accumulates(r *root) bool {
	recognizes := has(r.fn.body, func(s *ast.IfStmt) bool {
		isLookup := !is[*ast.BinaryExpr](s.Cond) && !is[*ast.UnaryExpr](s.Cond)
		succeeds := has(s.Body, func(r *ast.ReturnStmt) bool { return len(r.Results) == 2 && p.Types[r.Results[1]].IsNil() })
		return isLookup || succeeds || p.changes(s.Body, r.fn.params[0], 3)
	})
	return !recognizes && has(r.fn.body, func(n ast.Node) bool {
		a, isAssignment := n.(*ast.AssignStmt)
		b, isBinary := n.(*ast.BinaryExpr)
		adds := isAssignment && (a.Tok == token.ADD_ASSIGN || a.Tok == token.SUB_ASSIGN) || isBinary && (b.Op == token.ADD || b.Op == token.SUB)
		return (adds || is[*ast.IncDecStmt](n) || p.call(n, "append") != nil) && p.mentions(n, r.fn.params[0])
	})
}

// checkRace reports a write that relies on the answer of an earlier read of the same data, and checks nothing itself.
func (p *program) checkRace(first, second typedCall) {
	w := second.command.fn
	if first.command.kind == write || first.answer == nil || has(w.body, func(n ast.Node) bool {
		return is[*ast.IfStmt](n) || is[*ast.SwitchStmt](n) || is[*ast.CallExpr](n) && p.funcs[p.object(n.(*ast.CallExpr).Fun)] != nil
	}) {
		return
	}
	sameField := has(w.body, func(n ast.Node) bool {
		target := p.changeOf(n, w.params[0], 0)
		return target != nil && has(target, func(s *ast.SelectorExpr) bool {
			return p.object(s.X) == w.params[0] && p.mentions(first.command.fn.body, p.object(s))
		})
	})
	key := types.ExprString(first.Args[2])
	sameKey := key == "struct{}{}" || has(second.Args[2], func(e ast.Expr) bool { return types.ExprString(e) == key })
	decides := slices.ContainsFunc(p.uses[first.answer], func(use *ast.Ident) bool {
		guard, ok := enclosing[ast.Stmt](p, use).(*ast.IfStmt)
		if test, isTest := p.parent[use].(*ast.BinaryExpr); isTest && (test.Op == token.EQL || test.Op == token.NEQ) && !p.isEmpty(test.Y) {
			return false // it only spares a write that would change nothing
		}
		return ok && use.Pos() < second.Pos() &&
			(contains(guard.Body, second.Pos()) || has(guard.Body, func(*ast.ReturnStmt) bool { return true }))
	})
	computes := has(p.resolve(second.Args[2]), func(e ast.Expr) bool {
		return is[*ast.BinaryExpr](p.resolve(e)) && p.mentions(e, first.answer)
	})
	if sameField && sameKey && (decides || computes) {
		p.report(second, nil, fmt.Sprintf("%s relies on the response of %s at %s, but another caller can change the state between the two calls",
			second.command.title, first.command.title, p.place(first)), "Move the check or the computation into the write.")
	}
}
