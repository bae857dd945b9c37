package vet

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// step is a piece of code that a root reaches.
type step struct {
	node  ast.Node
	chain []string
}

// reach returns the code that certainly runs from entry on, nearest first. Naming a function counts as calling it.
func (p *program) reach(entry ast.Node, title string) []step {
	first := step{entry, []string{title}}
	if d, ok := entry.(*ast.FuncDecl); ok {
		first.chain = []string{title, d.Name.Name}
	}
	return follow([]step{first}, func(id *ast.Ident) []ast.Node { return []ast.Node{p.target(id)} })
}

// follow returns the entries and all code that their expressions lead to, breadth first. It skips nil nodes and duplicates.
func follow[E ast.Expr](entries []step, leadsTo func(E) []ast.Node) (steps []step) {
	seen := map[ast.Node]bool{}
	for queue := entries; len(queue) > 0; queue = queue[1:] {
		s := queue[0]
		if s.node == nil || seen[s.node] {
			continue
		}
		seen[s.node] = true
		steps = append(steps, s)
		for e := range all[E](s.node) {
			for _, next := range leadsTo(e) {
				if next != nil && !contains(s.node, next.Pos()) {
					queue = append(queue, step{next, append(slices.Clip(s.chain), lastName(e))})
				}
			}
		}
	}
	return steps
}

// target returns the user's code that a name leads to, if there is only one choice.
func (p *program) target(id *ast.Ident) ast.Node {
	if p.Uses[id] == nil {
		return nil
	}
	o := p.object(id)
	if f := p.funcs[o]; f != nil {
		return f.node
	}
	if f, ok := o.(*types.Func); ok {
		return p.implementation(f)
	}
	values := p.values[o]
	if len(values) != 1 || !holdsFunctions(o.Type()) || is[*ast.KeyValueExpr](p.parent[id]) && p.parent[id].(*ast.KeyValueExpr).Key == id {
		return nil
	}
	if c, ok := values[0].(*ast.CallExpr); ok && p.funcs[p.object(c.Fun)] != nil {
		return nil // the function that makes the value does not run in the command
	}
	return values[0]
}

func holdsFunctions(t types.Type) bool {
	if container, ok := t.Underlying().(interface{ Elem() types.Type }); ok {
		t = container.Elem()
	}
	return is[*types.Signature](t.Underlying())
}

// implementation returns the only implementation of a method of one of the user's interfaces.
func (p *program) implementation(method *types.Func) (only ast.Node) {
	receiver := method.Signature().Recv()
	if receiver == nil || !slices.ContainsFunc(p.sources, func(f *ast.File) bool { return contains(f, method.Pos()) }) {
		return nil
	}
	wanted, _ := receiver.Type().Underlying().(*types.Interface)
	for o, f := range p.funcs {
		r := o.(*types.Func).Signature().Recv()
		if wanted != nil && r != nil && f.name == method.Name() && types.Implements(types.NewPointer(pointee(r.Type())), wanted) {
			if only != nil {
				return nil
			}
			only = f.node
		}
	}
	return only
}

// checkReach applies the rules for all code that a root reaches.
func (p *program) checkReach() {
	variables := p.newVariables()
	for _, r := range p.roots {
		if r.kind == local {
			continue
		}
		for _, s := range p.reach(r.entry, r.title) {
			for n := range ast.Preorder(s.node) {
				if h, what := p.hazardOf(n); h != nil && h.kinds&r.kind != 0 && (!h.isValue || !p.isOnlyLogged(n)) {
					p.report(n, s.chain, fmt.Sprintf("%s %s: %s", what, h.does, h.harm(r.kind)), h.remedy)
				}
				if id, ok := n.(*ast.Ident); ok && r.kind != volatile {
					variables.check(id, s)
				}
			}
			p.checkBolt(r.kind, s)
			if r.kind == write {
				p.checkCopies(r, s)
				p.checkMapOrder(s)
			}
		}
	}
}

// hazardOf returns the hazard that a node is, and what to call the node.
func (p *program) hazardOf(n ast.Node) (*hazard, string) {
	switch n := n.(type) {
	case *ast.GoStmt:
		return concurrency, "the go statement"
	case *ast.SendStmt:
		return concurrency, "the channel"
	case *ast.UnaryExpr:
		if n.Op == token.ARROW && p.call(n.X, "time.*") == nil {
			return concurrency, "the channel"
		}
	case *ast.RangeStmt:
		if is[*types.Chan](p.TypeOf(n.X).Underlying()) {
			return concurrency, "the channel"
		}
	case *ast.CallExpr:
		if p.call(n, zoned) != nil && p.isLocalTime(p.receiver(n), 8) {
			return zone, types.ExprString(n.Fun)
		}
		if p.marshalsMapUnordered(n) {
			return jsonMapOrder, types.ExprString(n.Fun)
		}
	case *ast.Ident:
		name := p.name(n)
		if name == "" || is[*types.TypeName](p.Uses[n]) || p.isLogging(p.parent[p.qualified(n)]) && matches(name, "os.File.*") {
			break
		}
		if i := slices.IndexFunc(hazards, func(h *hazard) bool { return matches(name, h.names) }); i >= 0 {
			return hazards[i], types.ExprString(p.qualified(n))
		}
	}
	return nil, ""
}

// marshalsMapUnordered reports whether c passes a Go map to encoding/json/v2, which does not sort keys by default.
func (p *program) marshalsMapUnordered(c *ast.CallExpr) bool {
	if p.call(c, "encoding/json/v2.Marshal encoding/json/v2.MarshalWrite encoding/json/v2.MarshalEncode") == nil {
		return false
	}

	// The value is the last argument before the options.
	count := min(p.TypeOf(c.Fun).(*types.Signature).Params().Len()-1, len(c.Args))
	maySort := func(option ast.Expr) bool {
		return p.call(option, "encoding/json/v2.* encoding/json/jsontext.*") == nil ||
			p.call(option, "encoding/json/v2.Deterministic encoding/json/v2.JoinOptions") != nil
	}
	isGoMap := func(t types.Type) bool { return is[*types.Map](t.Underlying()) }
	return !slices.ContainsFunc(c.Args[count:], maySort) && containsType(p.TypeOf(c.Args[count-1]), isGoMap, map[types.Type]bool{})
}

// isLocalTime reports whether a time comes from a function that gives it the machine's zone.
func (p *program) isLocalTime(e ast.Expr, depth int) bool {
	if isLocal(p.object(e)) {
		e = p.resolve(e)
	}
	if c := p.call(e, "time.Time.Add time.Time.Truncate time.Time.Round"); c != nil && depth > 0 {
		return p.isLocalTime(p.receiver(c), depth-1)
	}
	return p.call(e, "time.Unix*") != nil
}
