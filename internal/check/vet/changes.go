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
	helperDepth := 3
	if p.follows == certainAccessors {
		helperDepth = 0 // a helper may change the state only for arguments that a read never passes
	}

	for _, r := range p.roots {
		switch {
		case p.follows == certainAccessors && (r.kind == local || r.kind == write):
		case r.kind == local:
			p.checkLocalChanges(r)
		case !r.isPlain():
		case r.kind == write:
			p.checkRollback(r)
		case p.method(r.state, nil, "Snapshot") == nil: // else the state may have caches that are not replicated
			for n := range ast.Preorder(r.fn.body) {
				if target := p.changeOf(n, r.fn.params[0], helperDepth); target != nil {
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
			for p.container(base) != nil {
				base = p.container(base)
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

const bookkeepingWords = `log|audit|histor|attempt|tries|fail|seen|stats|last|request|event|hits|expire|prune|touch`

var (
	// bookkeeping matches the names of what a write may well change although it rejects the command. A word of the name must
	// start with the keyword, so it matches "add_To_Log", but not "add_To_Catalog" or "Entries".
	bookkeeping = regexp.MustCompile(`(?i)(^|[._])(retries|changelog|` + bookkeepingWords + `)`)
	// possibleBookkeeping matches the keywords anywhere.
	possibleBookkeeping = regexp.MustCompile(`(?i)` + bookkeepingWords)
	// wordBoundary matches an index expression, which is no part of a name, or the capital letter that starts a word.
	wordBoundary = regexp.MustCompile(`\[[^]]*]|([A-Z][a-z])`)
)

// work is a statement by which a write does what its arguments ask for.
type work struct {
	block  *ast.BlockStmt
	index  int // of the statement in block
	change ast.Node
	target ast.Expr
	// isDoubtful is set if the change may be bookkeeping, or if the write may use its result to undo it.
	isDoubtful bool
}

// checkRollback reports a write that returns an error when it is half done.
func (p *program) checkRollback(r *root) {
	isAtomic := slices.ContainsFunc(p.atomic, func(t types.Type) bool { return types.Identical(t, r.state) })
	if isAtomic || has(r.fn.body, func(*ast.DeferStmt) bool { return true }) { // a deferred call may undo the change
		return
	}
	for block := range all[*ast.BlockStmt](r.fn.body) {
		for i := range block.List {
			if w, ok := p.workOf(r, block, i); ok {
				for j := range block.List {
					p.checkRefusal(r, w, j)
				}
			}
		}
	}
}

// checkRefusal reports w if statement j of its block may return an error after it, in the same or in a later iteration.
func (p *program) checkRefusal(r *root, w work, j int) {
	list, state := w.block.List, r.fn.params[0]
	guard, refusal := p.refusal(list[j], state)
	if refusal == nil {
		return
	}
	start := j // the first statement of the check: in x, err := f(); if err != nil, that is the call
	if j > 0 && p.testsResult(guard, list[j-1]) {
		start--
	}
	isOwnError := start == w.index || start == j && p.testsResult(guard, list[w.index])
	isTested := has(guard.Cond, func(e ast.Expr) bool { return types.ExprString(e) == types.ExprString(w.target) })
	interrupts := func(at int) bool {
		if at <= w.index || slices.ContainsFunc(list[w.index+1:at], func(s ast.Stmt) bool { return p.undoes(s, w.target, state) }) {
			return false
		}
		return isTested || slices.ContainsFunc(list[at:], func(s ast.Stmt) bool { return p.changes(s, state, 3) })
	}
	failsBatch := p.isBatch(r, w.block) && p.isEmpty(refusal.Results[0])
	failsRange := failsBatch && is[*ast.RangeStmt](p.parent[w.block])
	failsUncheckedBatch := failsBatch && !p.isPrechecked(r, w.block)
	isCertain := !w.isDoubtful && len(p.values[p.object(refusal.Results[1])]) <= 1

	problem := fmt.Sprintf("this change is not rolled back when the write returns the error at %s", p.place(refusal))
	const remedy = "Check everything first, and change the state afterwards. Or declare statemachine.Atomic, which undoes a failed write."
	// Other batches only get a warning, because the analysis does not recognize every way to check or undo their items.
	switch {
	case isCertain && (interrupts(j) || failsRange):
		p.report(w.change, r.chain(), problem, remedy)
	case failsUncheckedBatch, !isOwnError && interrupts(start):
		p.advise(w.change, problem, remedy)
	}
}

// isBatch reports whether a block is the body of a loop over the arguments that has no break.
func (p *program) isBatch(r *root, block *ast.BlockStmt) bool {
	var bound ast.Expr
	switch loop := p.parent[block].(type) {
	case *ast.RangeStmt:
		bound = loop.X
	case *ast.ForStmt:
		bound = loop.Cond
	}
	return bound != nil && p.mentions(bound, r.fn.params[2]) && !p.mentions(bound, r.fn.params[0]) &&
		!has(block, func(b *ast.BranchStmt) bool { return b.Tok == token.BREAK })
}

// isPrechecked reports whether the write compares its arguments with the state before a loop, so that the loop may never fail.
func (p *program) isPrechecked(r *root, loop *ast.BlockStmt) bool {
	return has(r.fn.body, func(s *ast.IfStmt) bool {
		return s.End() < loop.Pos() && p.mentions(s, r.fn.params[0]) && p.mentions(s, r.fn.params[2]) &&
			has(s.Body, func(*ast.ReturnStmt) bool { return true })
	})
}

// testsResult reports whether s assigns the result of a call to a variable in the guard's condition.
func (p *program) testsResult(guard *ast.IfStmt, s ast.Stmt) bool {
	a, ok := s.(*ast.AssignStmt)
	if !ok || guard.Init != nil || !is[*ast.CallExpr](a.Rhs[0]) {
		return false
	}
	return slices.ContainsFunc(a.Lhs, func(e ast.Expr) bool { return isLocal(p.object(e)) && p.mentions(guard.Cond, p.object(e)) })
}

func (p *program) undoes(s ast.Stmt, target ast.Expr, state types.Object) bool {
	return has(s, func(n ast.Node) bool {
		other := p.changeOf(n, state, 0)
		return other != nil && types.ExprString(other) == types.ExprString(target)
	})
}

// workOf returns the work that statement i of a block does, if any.
func (p *program) workOf(r *root, block *ast.BlockStmt, i int) (w work, ok bool) {
	w = work{block: block, index: i, change: block.List[i]}
	switch s := w.change.(type) {
	case *ast.ExprStmt:
		w.change = s.X
	case *ast.IfStmt: // if err := s.debit(a); err != nil
		if a, ok := s.Init.(*ast.AssignStmt); ok {
			w.change = a.Rhs[0]
		}
	case *ast.AssignStmt: // id, err := s.create(a)
		if p.changeOf(s, r.fn.params[0], 1) == nil {
			w.change, w.isDoubtful = s.Rhs[0], true
		}
	case *ast.IncDecStmt:
		if s.Tok == token.INC { // counting refused calls too is common
			return w, false
		}
	}
	if w.target = p.changeOf(w.change, r.fn.params[0], 1); w.target == nil || !p.mentions(w.change, r.fn.params[2]) {
		return w, false
	}
	name := types.ExprString(w.target)
	if c, ok := w.change.(*ast.CallExpr); ok && p.funcs[p.object(c.Fun)] != nil {
		// A helper is often housekeeping if it changes the state only under a condition, or if it needs the time and cannot fail.
		needsMeta := p.mentions(c, r.fn.params[1])
		if !p.alwaysChanges(c) || needsMeta && !p.isAnswer(c, 3) {
			return w, false
		}
		name, w.isDoubtful = types.ExprString(c.Fun), w.isDoubtful || needsMeta
	}
	w.isDoubtful = w.isDoubtful || possibleBookkeeping.MatchString(name)
	return w, !bookkeeping.MatchString(wordBoundary.ReplaceAllString(name, "_$1"))
}

// alwaysChanges reports whether the function that c calls changes one of its parameters outside any branch or loop.
func (p *program) alwaysChanges(c *ast.CallExpr) bool {
	for param := range p.bindings(c) {
		for _, s := range p.funcs[p.object(c.Fun)].body.List {
			if (is[*ast.AssignStmt](s) || is[*ast.ExprStmt](s)) && p.changes(s, param, 0) {
				return true
			}
		}
	}
	return false
}

// refusal returns a statement of the form if … { return …, err } that undoes nothing, where err is an answer of the service.
func (p *program) refusal(s ast.Stmt, state types.Object) (*ast.IfStmt, *ast.ReturnStmt) {
	guard, ok := s.(*ast.IfStmt)
	if !ok || len(guard.Body.List) == 0 || p.changes(guard.Body, state, 3) {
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
	c, ok := p.resolve(p.latestValue(err)).(*ast.CallExpr)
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

// latestValue returns the value that the nearest assignment above e gives to the local variable e, or else e.
func (p *program) latestValue(e ast.Expr) ast.Expr {
	if v, ok := p.object(e).(*types.Var); ok && (v.Kind() == types.LocalVar || v.Kind() == types.ResultVar) {
		for _, value := range slices.Backward(p.values[v]) {
			if value.End() < e.Pos() {
				return value
			}
		}
	}
	return e
}
