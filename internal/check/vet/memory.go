package vet

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// Patterns of library functions that change their receiver or their first argument, and of those that return a part of it.
const (
	changers = `delete clear copy sort.Slice* sort.Strings sort.Ints sort.Float64s slices.Sort slices.SortFunc slices.SortStableFunc slices.Reverse
		sort.Sort sort.Stable slices.Delete* container/heap.Push container/heap.Pop container/heap.Remove
		maps.DeleteFunc maps.Copy statemachine.Map.Set statemachine.Map.Delete* statemachine.Table.Put statemachine.Table.Delete*
		statemachine.Timers.Set statemachine.Timers.Delete* statemachine.Outbox.Add statemachine.Outbox.Delete*
		statemachine.Leases.Grant statemachine.Leases.Delete
		statemachine.Feed.Append statemachine.Feed.Trim go.etcd.io/bbolt.Bucket.Put go.etcd.io/bbolt.Bucket.Delete
		sync.Map.Store sync.Map.LoadOrStore sync.Map.Delete math/rand.Rand.* math/rand/v2.Rand.* sync/atomic.Add*
		sync/atomic.Int32.Add sync/atomic.Int64.Add sync/atomic.Uint32.Add sync/atomic.Uint64.Add`
	getters = `statemachine.Map.At statemachine.Map.Get statemachine.Map.All statemachine.Map.From statemachine.Map.Range*
		statemachine.Map.Backward statemachine.Feed.Get statemachine.Feed.From go.etcd.io/bbolt.Tx.Bucket
		statemachine.Table.At statemachine.Table.Get statemachine.Table.All statemachine.Table.From statemachine.Table.Range*
		statemachine.Table.Backward statemachine.Map.Scan statemachine.Table.Scan statemachine.Leases.Get statemachine.Leases.All`
)

// operand returns the x of x.f, x[i], x[i:j], *x, &x and (x), or nil.
func operand(e ast.Expr) ast.Expr {
	switch e := e.(type) {
	case *ast.SelectorExpr:
		return e.X
	case *ast.IndexExpr:
		return e.X
	case *ast.SliceExpr:
		return e.X
	case *ast.StarExpr:
		return e.X
	case *ast.ParenExpr:
		return e.X
	case *ast.UnaryExpr:
		if e.Op == token.AND {
			return e.X
		}
	}
	return nil
}

// targets returns what a node assigns to, or passes to a function that changes it. It follows calls to the given depth.
func (p *program) targets(n ast.Node, depth int) (list []ast.Expr) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		return n.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{n.X}
	case *ast.CallExpr:
		if p.call(n, changers) != nil {
			if x := p.receiver(n); x != nil {
				return []ast.Expr{x}
			}
			return n.Args[:1]
		}
		for param, arg := range p.bindings(n) {
			if depth > 0 && p.changes(p.funcs[p.object(n.Fun)].body, param, depth-1) {
				list = append(list, arg)
			}
		}
	}
	return list
}

// changes reports whether a tree changes memory which the variable v refers to.
func (p *program) changes(tree ast.Node, v types.Object, depth int) bool {
	return has(tree, func(n ast.Node) bool { return p.changeOf(n, v, depth) != nil })
}

// changeOf returns the part of v's memory that the node itself changes, or nil. Making an empty map on first use does not count.
func (p *program) changeOf(n ast.Node, v types.Object, depth int) ast.Expr {
	if a, ok := n.(*ast.AssignStmt); ok && is[*types.Map](types.Unalias(p.TypeOf(a.Rhs[0]))) && is[*ast.IfStmt](p.parent[p.parent[a]]) && p.isEmpty(a.Rhs[0]) {
		return nil
	}
	for _, target := range p.targets(n, depth) {
		if p.isWithin(target, v, 12) || is[*ast.CallExpr](n) && p.isReference(target) && p.isFrom(target, v, 12) {
			return target
		}
	}
	return nil
}

func (p *program) isEmpty(e ast.Expr) bool {
	literal, ok := e.(*ast.CompositeLit)
	return ok && len(literal.Elts) == 0 || p.call(e, "make") != nil || p.Types[e].Value != nil || p.Types[e].IsNil()
}

func (p *program) isReference(e ast.Expr) bool {
	t := p.TypeOf(e)
	return t != nil && (is[*types.Pointer](t.Underlying()) || is[*types.Map](t.Underlying()) || is[*types.Slice](t.Underlying()))
}

// isWithin reports whether e lies in memory that v refers to, and not in a local copy.
func (p *program) isWithin(e ast.Expr, v types.Object, depth int) bool {
	x := operand(e)
	if x != nil && p.isReference(x) && !is[*ast.ParenExpr](e) {
		return p.isFrom(x, v, depth)
	}
	return x != nil && p.isWithin(x, v, depth)
}

// isFrom reports whether the value of e is certainly v, or is read from memory that v refers to.
func (p *program) isFrom(e ast.Expr, v types.Object, depth int) bool {
	if depth == 0 {
		return false
	}
	switch e := e.(type) {
	case *ast.Ident:
		o := p.object(e)
		if o == v {
			return v.(*types.Var).Kind() != types.LocalVar && !slices.ContainsFunc(p.uses[v], p.isReplaced)
		}
		return isLocal(o) && o.(*types.Var).Kind() == types.LocalVar && len(p.values[o]) > 0 &&
			(p.isReference(e) || !slices.ContainsFunc(p.uses[o], p.isReplaced)) &&
			every(p.values[o], func(value ast.Expr) bool { return p.isFrom(value, v, depth-1) })
	case *ast.UnaryExpr:
		return e.Op == token.AND && p.isWithin(e.X, v, depth-1)
	case *ast.SliceExpr:
		if !p.isReference(e.X) {
			return p.isWithin(e.X, v, depth-1)
		}
	case *ast.CallExpr:
		if p.Types[e.Fun].IsType() { // a conversion between references copies nothing
			return p.isReference(e) && p.isReference(e.Args[0]) && p.isFrom(e.Args[0], v, depth-1)
		}
		if arg := p.accessed(e, depth-1); arg != nil && p.isReference(arg) {
			return p.isFrom(arg, v, depth-1)
		} else if arg != nil { // the call takes the address of its receiver, which may be a copy
			return p.isWithin(arg, v, depth-1)
		}
		return p.call(e, getters) != nil && p.isFrom(p.receiver(e), v, depth-1)
	}
	return operand(e) != nil && p.isFrom(operand(e), v, depth)
}

// isReplaced reports whether a use of a variable assigns a reference to it or to one of its own fields, as in c.List = slices.Clone(c.List).
func (p *program) isReplaced(use *ast.Ident) bool {
	e := p.ownField(use)
	a, ok := p.parent[e].(*ast.AssignStmt)
	return ok && slices.Contains(a.Lhs, e) && p.isReference(e)
}

// ownField returns the longest selector v.f.g around a use of v that follows no pointer, and so is a part of v itself.
func (p *program) ownField(use *ast.Ident) ast.Expr {
	var e ast.Expr = use
	for {
		s, ok := p.parent[e].(*ast.SelectorExpr)
		if !ok || s.X != e || p.Selections[s] == nil || p.Selections[s].Kind() != types.FieldVal || p.Selections[s].Indirect() {
			return e
		}
		e = s
	}
}
