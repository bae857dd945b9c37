package vet

import (
	"go/ast"
	"go/token"
	"go/types"
	"iter"
	"slices"
	"strings"
)

// program is the user's packages, and what the rules look up in them.
type program struct {
	types.Info
	dir     string
	files   *token.FileSet
	sources []*ast.File

	parent   map[ast.Node]ast.Node
	funcs    map[types.Object]*function
	declared []*function // the values of funcs, in the order of the source
	uses     map[types.Object][]*ast.Ident
	// values has all that a variable, parameter or field is given anywhere. For a loop variable it has what the loop ranges
	// over, and for several results the call.
	values map[types.Object][]ast.Expr

	roots    []*root
	commands map[types.Object]*root // by the variable that holds them
	served   []types.Type           // the states of the services
	atomic   []types.Type           // the states whose failed writes are rolled back

	follows accessorMode // set only during checkChanges

	allowed  map[line]bool
	findings map[line]Finding
}

// function is a declared function or a literal.
type function struct {
	name   string
	node   ast.Node
	body   *ast.BlockStmt
	params []types.Object // the receiver first
}

func newFunction(name string, node ast.Node, body *ast.BlockStmt, signature *types.Signature) *function {
	f := &function{name: name, node: node, body: body}
	if signature.Recv() != nil {
		f.params = append(f.params, signature.Recv())
	}
	for param := range signature.Params().Variables() {
		f.params = append(f.params, param)
	}
	return f
}

// all yields the nodes of type N in the trees.
func all[N ast.Node, T ast.Node](trees ...T) iter.Seq[N] {
	return func(yield func(N) bool) {
		for _, tree := range trees {
			for n := range ast.Preorder(tree) {
				if n, ok := n.(N); ok && !yield(n) {
					return
				}
			}
		}
	}
}

// has reports whether a tree has a node of type N that passes the test.
func has[N ast.Node](tree ast.Node, test func(N) bool) bool {
	return slices.ContainsFunc(slices.Collect(all[N](tree)), test)
}

func is[T any](v any) bool {
	_, ok := v.(T)
	return ok
}

func every[T any](list []T, test func(T) bool) bool {
	return !slices.ContainsFunc(list, func(v T) bool { return !test(v) })
}

func contains(n ast.Node, pos token.Pos) bool { return n.Pos() <= pos && pos < n.End() }

func (p *program) index() {
	for d := range all[*ast.FuncDecl](p.sources...) {
		if f, ok := p.Defs[d.Name].(*types.Func); ok && d.Body != nil {
			p.funcs[f] = newFunction(d.Name.Name, d, d.Body, f.Signature())
			p.declared = append(p.declared, p.funcs[f])
		}
	}
	for _, file := range p.sources {
		p.noteAllowed(file)
		ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
			if len(stack) > 0 {
				p.parent[n] = stack[len(stack)-1]
			}
			p.noteValues(n)
			return true
		})
	}
}

func (p *program) noteValues(n ast.Node) {
	give := func(to types.Object, i int, from ...ast.Expr) {
		if to != nil && len(from) > 0 {
			p.values[to] = append(p.values[to], from[min(i, len(from)-1)])
		}
	}
	switch n := n.(type) {
	case *ast.Ident:
		if p.Uses[n] != nil {
			p.uses[p.object(n)] = append(p.uses[p.object(n)], n)
		}
	case *ast.AssignStmt:
		for i, left := range n.Lhs {
			give(p.object(left), i, n.Rhs...)
		}
	case *ast.ValueSpec:
		for i, name := range n.Names {
			give(p.object(name), i, n.Values...)
		}
	case *ast.RangeStmt:
		give(p.object(n.Value), 0, n.X)
	case *ast.KeyValueExpr:
		if field, ok := p.object(n.Key).(*types.Var); ok && field.IsField() {
			give(field, 0, n.Value)
		}
	case *ast.CallExpr:
		for param, arg := range p.bindings(n) {
			give(param, 0, arg)
		}
	}
}

// object returns what a name, a selector or an instance of a generic function stands for, or nil.
func (p *program) object(e ast.Expr) types.Object {
	switch e := ast.Unparen(e).(type) {
	case *ast.SelectorExpr:
		return p.object(e.Sel)
	case *ast.IndexListExpr:
		return p.object(e.X)
	case *ast.IndexExpr:
		if p.Types[e.Index].IsType() {
			return p.object(e.X)
		}
	case *ast.Ident:
		switch o := p.ObjectOf(e).(type) {
		case *types.Func:
			return o.Origin()
		case *types.Var:
			return o.Origin()
		default:
			return o
		}
	}
	return nil
}

// name returns a name such as "time.Now", "net/http.Client.Do" or "append". The framework's packages go without the module.
func (p *program) name(e ast.Expr) string {
	o := p.object(e)
	if o == nil || is[*types.Var](o) && !isGlobal(o) {
		return ""
	}
	if o.Pkg() == nil {
		return o.Name()
	}
	prefix := strings.TrimPrefix(o.Pkg().Path(), framework) + "."
	if f, ok := o.(*types.Func); ok && f.Signature().Recv() != nil {
		if named, ok := pointee(f.Signature().Recv().Type()).(*types.Named); ok {
			prefix += named.Obj().Name() + "."
		}
	}
	return prefix + o.Name()
}

// call returns e if it calls a function whose name matches one of the patterns, else nil.
func (p *program) call(e ast.Node, patterns string) *ast.CallExpr {
	if c, ok := e.(*ast.CallExpr); ok && matches(p.name(c.Fun), patterns) {
		return c
	}
	return nil
}

// matches reports whether name is one of the space-separated patterns. A pattern that ends in * stands for a prefix.
func matches(name, patterns string) bool {
	for pattern := range strings.FieldsSeq(patterns) {
		if prefix, isOpen := strings.CutSuffix(pattern, "*"); name == pattern || isOpen && strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

func isGlobal(o types.Object) bool {
	return is[*types.Var](o) && o.Pkg() != nil && o.Parent() == o.Pkg().Scope()
}

func isLocal(o types.Object) bool {
	v, ok := o.(*types.Var)
	return ok && !v.IsField() && !isGlobal(v)
}

func pointee(t types.Type) types.Type {
	if pointer, ok := types.Unalias(t).(*types.Pointer); ok {
		t = pointer.Elem()
	}
	return types.Unalias(t)
}

// receiver returns the x of a call x.f(), or nil if x is a package or a type.
func (p *program) receiver(c *ast.CallExpr) ast.Expr {
	if s, ok := ast.Unparen(c.Fun).(*ast.SelectorExpr); ok && p.Types[s.X].IsValue() && is[*types.Func](p.object(s)) {
		return s.X
	}
	return nil
}

// arguments returns the arguments of a call, the receiver first.
func (p *program) arguments(c *ast.CallExpr) []ast.Expr {
	if x := p.receiver(c); x != nil {
		return append([]ast.Expr{x}, c.Args...)
	}
	return c.Args
}

// bindings yields the parameters of the user's function that c calls, each with its argument.
func (p *program) bindings(c *ast.CallExpr) iter.Seq2[types.Object, ast.Expr] {
	return func(yield func(types.Object, ast.Expr) bool) {
		f := p.funcs[p.object(c.Fun)]
		if f == nil || len(f.params) == 0 {
			return
		}
		for i, arg := range p.arguments(c) {
			if !yield(f.params[min(i, len(f.params)-1)], arg) {
				return
			}
		}
	}
}

// resolve follows variables that have a single value, and returns the expression at the end.
func (p *program) resolve(e ast.Expr) ast.Expr {
	for range 8 { // variables may be assigned to each other
		if values := p.values[p.object(e)]; len(values) == 1 {
			e = values[0]
		}
	}
	return ast.Unparen(e)
}

// function returns the user's function that e stands for, or nil.
func (p *program) function(e ast.Expr) *function {
	e = p.resolve(e)
	if literal, ok := e.(*ast.FuncLit); ok {
		return newFunction("func at "+p.place(e), e, literal.Body, p.TypeOf(e).(*types.Signature))
	}
	return p.funcs[p.object(e)]
}

// method returns the user's method of a type or of a pointer to it, or nil.
func (p *program) method(t types.Type, pkg *types.Package, name string) *function {
	o, _, _ := types.LookupFieldOrMethod(t, true, pkg, name)
	if f, ok := o.(*types.Func); ok {
		return p.funcs[f.Origin()]
	}
	return nil
}

// enclosing returns the nearest node of type N around n, or nil.
func enclosing[N ast.Node](p *program, n ast.Node) (found N) {
	for n = p.parent[n]; n != nil; n = p.parent[n] {
		if found, ok := n.(N); ok {
			return found
		}
	}
	return found
}

// mentions reports whether a tree uses a variable, or a local variable that is computed from it.
func (p *program) mentions(tree ast.Node, v types.Object) bool {
	seen := map[types.Object]bool{}
	var test func(*ast.Ident) bool
	test = func(id *ast.Ident) bool {
		o := p.object(id)
		if o == v || seen[o] || !isLocal(o) {
			return o == v
		}
		seen[o] = true
		return slices.ContainsFunc(p.values[o], func(e ast.Expr) bool { return has(e, test) })
	}
	return has(tree, test)
}
