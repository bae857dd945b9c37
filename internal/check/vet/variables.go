package vet

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// variables finds commands that depend on a variable outside the state.
type variables struct {
	*program
	inCommands map[ast.Node]bool           // the code that roots reach, which runs after startup
	changed    map[types.Object][]ast.Node // the statements that change each package variable
}

func (p *program) newVariables() *variables {
	v := &variables{p, map[ast.Node]bool{}, map[types.Object][]ast.Node{}}
	for _, r := range p.roots {
		for _, s := range p.reach(r.entry, "") {
			v.inCommands[s.node] = true
		}
	}
	for n := range all[ast.Node](p.sources...) {
		for _, target := range p.targets(n, 3) {
			if o := p.base(target); isGlobal(o) {
				v.changed[o] = append(v.changed[o], n)
			}
		}
	}
	return v
}

// base returns the variable at the start of an expression such as v.f[i].
func (p *program) base(e ast.Expr) types.Object {
	for !isGlobal(p.object(e)) && operand(e) != nil {
		e = operand(e)
	}
	return p.object(e)
}

// check reports a use of a package variable, or of a variable that a closure has captured, whose value may differ between nodes.
func (v *variables) check(id *ast.Ident, s step) {
	o := v.object(id)
	isCaptured := isLocal(o) && !contains(s.node, o.Pos())
	if v.Uses[id] == nil || !isGlobal(o) && !isCaptured || holdsFunctions(o.Type()) || v.isLogger(o) || v.isOnlyLogged(id) ||
		v.allowed[v.lineOf(o.Pos())] {
		return
	}
	inputs := v.inputs(o, map[types.Object]bool{})
	if field := v.ownField(id); field != ast.Expr(id) && isGlobal(o) {
		inputs = append(inputs, v.addressed(v.object(field))...)
	}
	for _, from := range inputs {
		if source := v.source(from, map[types.Object]bool{o: true}); source != "" {
			v.report(id, s.chain, fmt.Sprintf("%s gets its value from %s, so it may differ between nodes and after a restart", id.Name, source),
				"Store the value in the state and change it with a write, or make it a constant.")
		}
	}
	if i := slices.IndexFunc(v.changed[o], v.isAfterStart); i >= 0 {
		v.report(id, s.chain, fmt.Sprintf("the package variable %s is modified at %s but is not part of the state or its snapshots, so "+
			"its value differs after a restart and on a new member", id.Name, v.place(v.changed[o][i])),
			"Move the variable into the state. If it is a cache that cannot affect results, suppress the finding at its declaration.")
	}
}

func (v *variables) isLogger(o types.Object) bool {
	return matches(pointee(o.Type()).String(), logging+" io.Writer")
}

// source returns the hazard from which an expression may have its value, or "".
func (v *variables) source(e ast.Node, seen map[types.Object]bool) string {
	for n := range ast.Preorder(e) {
		if h, what := v.hazardOf(n); h != nil && h.kinds&volatile == 0 && h != concurrency && !v.allowed[v.lineOf(n.Pos())] {
			return what + " at " + v.place(n)
		}
		id, ok := n.(*ast.Ident)
		if !ok || seen[v.object(id)] {
			continue
		}
		seen[v.object(id)] = true
		for _, from := range v.inputs(v.object(id), seen) {
			if source := v.source(from, seen); source != "" {
				return source
			}
		}
	}
	return ""
}

// inputs returns the code that decides the value of a variable or the results of a function.
func (v *variables) inputs(o types.Object, seen map[types.Object]bool) (list []ast.Node) {
	if f := v.funcs[o]; f != nil {
		for _, param := range f.params {
			seen[param] = true // the arguments of other calls do not count
		}
		for r := range all[*ast.ReturnStmt](f.body) {
			list = append(list, r)
		}
		return list
	}
	if !isGlobal(o) && !isLocal(o) || v.isLogger(o) {
		return nil
	}
	for _, value := range v.values[o] {
		list = append(list, value)
	}
	for _, change := range v.changed[o] {
		if a, ok := change.(*ast.AssignStmt); ok && !v.isInCommand(a) {
			list = append(list, a)
		}
	}
	return append(list, v.addressed(o)...)
}

// addressed returns the calls that get the address of a variable or a field, as flag.IntVar does.
func (v *variables) addressed(o types.Object) (list []ast.Node) {
	for _, use := range v.uses[o] {
		if u, ok := v.parent[v.qualified(use)].(*ast.UnaryExpr); ok && u.Op == token.AND && is[*ast.CallExpr](v.parent[u]) {
			list = append(list, v.parent[u])
		}
	}
	return list
}

func (v *variables) isInCommand(n ast.Node) bool {
	for n != nil && !v.inCommands[n] {
		n = v.parent[n]
	}
	return n != nil
}

// isAfterStart reports whether a change may happen while the service runs, and is not just a part of its initialization.
func (v *variables) isAfterStart(n ast.Node) bool {
	for outer := n; outer != nil; outer = v.parent[outer] {
		if v.call(outer, "sync.Once*") != nil {
			return false
		}
	}
	if v.isInCommand(n) || enclosing[*ast.GoStmt](v.program, n) != nil {
		return true
	}
	// What is left is a setter. One that the program calls is taken for initialization, and source looks at its arguments.
	d := enclosing[*ast.FuncDecl](v.program, n)
	return d != nil && d.Name.IsExported() && len(v.uses[v.Defs[d.Name]]) == 0 && d.Type.Params.NumFields() > 0
}
