package vet

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// checkMapOrder warns where the order of a Go map may decide what a write does. It recognizes a few patterns, and
// accepts all other code. The source does not show whether several entries can match, so its findings never fail a
// build.
func (p *program) checkMapOrder(s step) {
	for n := range ast.Preorder(s.node) {
		var problem string
		if loop, ok := n.(*ast.RangeStmt); ok && p.isUnordered(loop.X) {
			problem = mapLoop{p, loop}.problem()
		} else if c := p.call(n, "slices.Collect"); c != nil && p.isUnordered(c.Args[0]) && p.exposesOrder(c, 3) {
			problem = "this list is in"
		}

		if problem != "" {
			p.add(n, Finding{Problem: problem + " the order of a Go map, which differs between nodes and between log replays",
				Remedy: "Use slices.Sorted(maps.Keys(m)), or a statemachine.Map.", IsAdvice: true, IsUncertain: true})
		}
	}
}

// isUnordered reports whether e is a Go map that may have several entries, or an iterator over one.
func (p *program) isUnordered(e ast.Expr) bool {
	if iterator := p.call(e, "maps.Keys maps.Values maps.All"); iterator != nil {
		e = iterator.Args[0]
	}
	return is[*types.Map](p.TypeOf(e).Underlying()) && !p.isTestedForOneEntry(e)
}

// isTestedForOneEntry reports whether the code tests if the map or list e has a single entry, whose order cannot
// matter.
func (p *program) isTestedForOneEntry(e ast.Expr) bool {
	return slices.ContainsFunc(p.uses[p.base(e)], func(use *ast.Ident) bool {
		test := enclosing[*ast.BinaryExpr](p, use)
		return test != nil && types.ExprString(test.X) == "len("+types.ExprString(e)+")" &&
			matches(test.Op.String()+types.ExprString(test.Y), "==1 !=1 <=1 >1 <2 >=2")
	})
}

// exposesOrder reports whether the list in an expression reaches the state or the response of a command without being
// sorted.
func (p *program) exposesOrder(e ast.Expr, depth int) bool {
	switch outer := p.parent[e].(type) {
	case *ast.KeyValueExpr, *ast.CompositeLit, *ast.SliceExpr, *ast.UnaryExpr:
		return p.exposesOrder(outer.(ast.Expr), depth)
	case *ast.CallExpr:
		return p.call(outer, "append strings.Join") != nil && p.exposesOrder(outer, depth)
	case *ast.IndexExpr:
		return outer.X == e && p.Types[outer.Index].Value != nil
	case *ast.AssignStmt:
		i := slices.Index(outer.Rhs, e)
		return i >= 0 && depth > 0 && p.variableExposesOrder(outer.Lhs[i], outer.End(), depth-1)
	case *ast.ReturnStmt: // the caller of any other function may sort the list
		return slices.ContainsFunc(p.roots, func(r *root) bool { return r.isPlain() && p.isInBody(outer, r.fn.body) })
	}
	return false
}

// variableExposesOrder is like exposesOrder, for the list that the variable or field e holds from a position on.
func (p *program) variableExposesOrder(e ast.Expr, from token.Pos, depth int) bool {
	later := slices.DeleteFunc(slices.Clone(p.uses[p.base(e)]), func(use *ast.Ident) bool { return use.Pos() < from })
	maySort := slices.ContainsFunc(later, func(use *ast.Ident) bool {
		c := enclosing[*ast.CallExpr](p, use)
		return c != nil && c.Pos() >= from && p.call(c, "len append strings.Join") == nil
	})
	isInState := slices.ContainsFunc(p.roots, func(r *root) bool { return r.isPlain() && p.isWithin(e, r.fn.params[0], 8) })
	isExposed := isInState || slices.ContainsFunc(later, func(use *ast.Ident) bool { return p.exposesOrder(use, depth) })
	return isExposed && !maySort && !p.isTestedForOneEntry(e)
}

// isInBody reports whether n is in a body, and not in a closure inside it.
func (p *program) isInBody(n ast.Node, body *ast.BlockStmt) bool {
	return contains(body, n.Pos()) && enclosing[*ast.FuncLit](p, n) == enclosing[*ast.FuncLit](p, body)
}

// mapLoop is a loop over a Go map.
type mapLoop struct {
	*program
	loop *ast.RangeStmt
}

// problem returns the start of a sentence that ends with "the order of a Go map", or "" if the loop seems not to depend
// on it.
func (l mapLoop) problem() string {
	switch body := l.loop.Body; {
	case has(body, l.exits) && has(body, l.identifiesEntry): // a lookup, which is accepted
	case has(body, l.picksEntry):
		return "the loop stops at the first match: if several entries match, the result depends on"
	case slices.ContainsFunc(l.reach(body, ""), func(s step) bool { return has(s.node, l.enqueuesEntry) }):
		return "the loop adds events, effects or timers in"
	case has(body, l.extendsList):
		return "the loop builds a list or a string in"
	}
	return ""
}

// exits reports whether a statement ends the loop.
func (l mapLoop) exits(s ast.Stmt) bool {
	if b, ok := s.(*ast.BranchStmt); ok && b.Tok == token.BREAK {
		return !has(l.loop.Body, func(outer ast.Stmt) bool { // it may end an inner loop or a switch instead
			return outer != s && contains(outer, s.Pos()) && !is[*ast.BlockStmt](outer) && !is[*ast.IfStmt](outer)
		})
	}
	return is[*ast.ReturnStmt](s) && l.isInBody(s, l.loop.Body)
}

// identifiesEntry reports whether e compares the current entry with a variable, which often at most one entry equals.
func (l mapLoop) identifiesEntry(e ast.Expr) bool {
	b, ok := e.(*ast.BinaryExpr)
	comparesVariables := ok && matches(b.Op.String(), "== !=") && !l.isEmpty(b.X) && !l.isEmpty(b.Y)
	return (comparesVariables || l.call(e, "bytes.Equal strings.EqualFold slices.Equal slices.Contains") != nil) && l.varies(e)
}

// picksEntry reports whether a statement ends the loop, and the current entry is returned or has changed something.
func (l mapLoop) picksEntry(s ast.Stmt) bool {
	if r, ok := s.(*ast.ReturnStmt); ok {
		return l.exits(s) && (slices.ContainsFunc(r.Results, l.isEntryData) || has(l.parent[s], l.storesEntry))
	}
	return l.exits(s) && has(l.loop.Body, l.storesEntry)
}

// storesEntry reports whether a node changes data outside the loop according to the current entry. A sum does not
// count, because a loop may stop once the sum has reached a limit.
func (l mapLoop) storesEntry(n ast.Node) bool {
	a, isAssignment := n.(*ast.AssignStmt)
	isSum := isAssignment && a.Tok != token.ASSIGN
	return !isSum && slices.ContainsFunc(l.targets(n, 3), l.isOuterData) && l.varies(n)
}

// enqueuesEntry reports whether a call adds the current entry to a queue whose order is stored. Each topic is a queue
// of its own.
func (l mapLoop) enqueuesEntry(c *ast.CallExpr) bool {
	hasSharedTopic := l.call(c, "statemachine.Feed.Append") != nil && len(c.Args) > 1 && !l.mentionsEntry(c.Args[1])
	return (hasSharedTopic || l.call(c, "statemachine.Outbox.Add statemachine.Timers.Set") != nil) && l.mentionsEntry(c)
}

// extendsList reports whether a appends the current entry to a list or a string that all iterations share, and that
// stays unsorted.
func (l mapLoop) extendsList(a *ast.AssignStmt) bool {
	list, added := a.Lhs[0], a.Rhs[0]
	concatenates := a.Tok == token.ADD_ASSIGN && l.TypeOf(list).Underlying() == types.Typ[types.String]
	addsEntry := (concatenates || l.call(added, "append") != nil) && l.varies(added)
	return addsEntry && l.isOuter(l.base(list)) && !l.varies(list) && l.variableExposesOrder(list, l.loop.End(), 3)
}

// varies reports whether a tree uses a variable of the loop that is computed from the current entry.
func (l mapLoop) varies(tree ast.Node) bool {
	return has(tree, func(id *ast.Ident) bool { return l.Uses[id] != nil && !l.isOuter(l.Uses[id]) && l.mentionsEntry(id) })
}

// mentionsEntry is like varies, but also accepts variables outside the loop, such as the parameters of helpers.
func (l mapLoop) mentionsEntry(tree ast.Node) bool {
	return l.mentions(tree, l.object(l.loop.Key)) || l.mentions(tree, l.object(l.loop.Value))
}

// isOuter reports whether v is declared outside the loop.
func (l mapLoop) isOuter(v types.Object) bool { return v != nil && !contains(l.loop, v.Pos()) }

// statusTypes are the types whose values usually mean the same whichever entry has caused them. Other values are data.
const statusTypes = "bool error *" + framework + "statemachine.Error"

func (l mapLoop) isData(e ast.Expr) bool { return !matches(l.TypeOf(e).String(), statusTypes) }

func (l mapLoop) isEntryData(e ast.Expr) bool { return l.varies(e) && l.isData(e) }

func (l mapLoop) isOuterData(e ast.Expr) bool { return l.isOuter(l.base(e)) && l.isData(e) }
