package vet

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// kind says where a function runs.
type kind uint8

const (
	write    kind = 1 << iota // on every node, and again when the log is replayed
	read                      // on one node, with an answer that follows from the state
	volatile                  // on one node, with any answer
	local                     // on the leader, outside the state machine, so no rule for commands applies
)

// root is a function that the framework calls.
type root struct {
	kind  kind
	title string
	entry ast.Node  // where the search for hazards begins
	fn    *function // nil if the source does not show which function it is
	// state is the type of the state, and is only set for a command.
	state types.Type
}

func (r *root) chain() []string { return []string{r.title, r.fn.name} }

// isPlain reports whether the root is a command whose function is known, and has the state as its first parameter.
func (r *root) isPlain() bool {
	return r.state != nil && r.fn != nil && (r.kind == write && len(r.fn.params) == 3 || r.kind != write && len(r.fn.params) == 2) &&
		types.Identical(pointee(r.fn.params[0].Type()), pointee(r.state))
}

func (p *program) findRoots() {
	for c := range all[*ast.CallExpr](p.sources...) {
		switch name := p.name(c.Fun); {
		case matches(name, "statemachine.Write statemachine.Read") && len(c.Args) == 2:
			p.addCommand(c, name == "statemachine.Write")
		case matches(name, "statemachine.Timer statemachine.Lease statemachine.Effect statemachine.Upgrade statemachine.Index"):
			p.addHandlers(c)
		case name == "statemachine.Atomic" && p.typeArguments(c).Len() == 1:
			p.atomic = append(p.atomic, p.typeArguments(c).At(0))
		case matches(name, "statemachine.EffectOf.OrderBy statemachine.EffectOf.Tenant"):
			p.roots = append(p.roots, &root{kind: write, title: "the order key or tenant of an effect", entry: c.Args[len(c.Args)-1]})
		case name == "statemachine.ReadFeed":
			p.checkJSONNames(p.typeArguments(c).At(1), map[types.Type]bool{})
		case name == "statemachine.FeedReader.Authorize":
			p.roots = append(p.roots, &root{kind: read, title: "the authorization of a feed", entry: c.Args[len(c.Args)-1]})
		case name == "statemachine.Command.Waits":
			p.roots = append(p.roots, &root{kind: read, title: "the function of Waits", entry: c.Args[len(c.Args)-1]})
		case matches(name, "statemachine.EffectOf.Bind server.Service.WhileLeader"):
			p.roots = append(p.roots, &root{kind: local, entry: c.Args[len(c.Args)-1]})
		case matches(name, "server.New statemachine.Methods") && p.typeArguments(c).Len() == 3: // a user's module may be named server
			p.addStateMachine(c)
		case matches(name, "server.Typed statemachine.NewMachine server.OnDisk"):
			p.served = append(p.served, p.typeArguments(c).At(0))
			if name != "server.OnDisk" {
				p.roots = append(p.roots, &root{kind: write, title: "the constructor of the state", entry: c.Args[0]})
			}
		}
	}
	for _, f := range p.declared {
		if f.name == "Apply" && len(f.params) == 3 && isMeta(f.params[1]) && isFramework(f.params[2].Type(), "server.Command") {
			p.roots = append(p.roots, &root{kind: write, title: "a write", entry: f.node, fn: f})
			p.addMethods(f.params[0].Type(), write, stateMethods...)
		}
	}
	slices.SortStableFunc(p.roots, func(a, b *root) int { return int(a.kind) - int(b.kind) }) // a line is reported for its worst use
}

// typeArguments returns the explicit or inferred type arguments of a call of a generic function. They do not depend on how
// the function's signature is spelled, which may involve aliases and differs between releases of Connect.
func (p *program) typeArguments(c *ast.CallExpr) *types.TypeList {
	for id := range all[*ast.Ident](c.Fun) {
		if instance, ok := p.Instances[id]; ok {
			return instance.TypeArgs
		}
	}
	return nil
}

// addHandlers adds the functions that a call of Timer, Effect, Upgrade or Index receives. They run on every replica, like writes.
func (p *program) addHandlers(c *ast.CallExpr) {
	title := "the " + strings.ToLower(p.object(c.Fun).Name())
	if name := p.Types[c.Args[0]].Value; name != nil {
		title += " " + name.String()
	}
	for _, handler := range c.Args[1:] {
		p.roots = append(p.roots, &root{kind: write, title: title, entry: handler})
	}
}

// addStateMachine adds the constructor that a call of server.New or statemachine.Methods receives, and the methods of its result.
// If that is an interface, it adds the methods of every implementation.
func (p *program) addStateMachine(c *ast.CallExpr) {
	typeArgs := p.typeArguments(c)
	p.roots = append(p.roots, &root{kind: write, title: "the constructor of the state", entry: c.Args[0]})
	p.addMethods(typeArgs.At(1), volatile, "Validate")
	p.checkCommandTypes(c, typeArgs)
	machine := typeArgs.At(0)
	if !types.IsInterface(machine) {
		p.addApplyAndQuery(machine)
		return
	}
	for _, f := range p.declared {
		if f.name != "Apply" || len(f.params) != 3 {
			continue
		}
		if receiver := types.NewPointer(pointee(f.params[0].Type())); types.AssignableTo(receiver, machine) {
			p.addApplyAndQuery(receiver)
		}
	}
}

func (p *program) addApplyAndQuery(machine types.Type) {
	if f := p.method(machine, nil, "Apply"); f != nil {
		p.roots = append(p.roots, &root{kind: write, title: `the write "apply"`, entry: f.node, fn: f, state: machine})
	}
	if f := p.method(machine, nil, "Query"); f != nil {
		p.roots = append(p.roots, &root{kind: read, title: `the read "query"`, entry: f.node, fn: f, state: machine})
	}
	p.addMethods(machine, write, stateMethods...)
}

// stateMethods are the optional methods of a state that must do the same on every node.
var stateMethods = []string{"Wake", "NextWake", "Version"}

func (p *program) addCommand(c *ast.CallExpr, isWrite bool) {
	typeArgs := p.typeArguments(c)
	r := &root{kind: read, title: "the read", entry: c.Args[1], fn: p.function(c.Args[1]), state: typeArgs.At(0)}
	if isWrite {
		r.kind, r.title = write, "the write"
	}
	if name := p.Types[c.Args[0]].Value; name != nil {
		r.title += " " + name.String()
	}
	var declaration ast.Expr = c
	for is[*ast.SelectorExpr](p.parent[declaration]) && is[*ast.CallExpr](p.parent[p.parent[declaration]]) {
		declaration = p.parent[p.parent[declaration]].(ast.Expr)
		if !isWrite && p.call(declaration, "statemachine.Command.Volatile") != nil {
			r.kind = volatile
		}
	}
	if spec, ok := p.parent[declaration].(*ast.ValueSpec); ok {
		v := p.object(spec.Names[slices.Index(spec.Values, declaration)])
		p.commands[v] = r
		if !isWrite && slices.ContainsFunc(p.uses[v], func(use *ast.Ident) bool { return p.selected(use) == "Volatile" }) {
			r.kind = volatile
		}
	}
	p.checkCommandTypes(c, typeArgs)
	p.roots = append(p.roots, r)
	p.addMethods(r.state, write, stateMethods...)
	p.addMethods(typeArgs.At(1), volatile, "Validate") // it runs before the log, and not at a replay
}

func (p *program) addMethods(t types.Type, k kind, names ...string) {
	for _, name := range names {
		f := p.method(t, nil, name)
		// With two results it is a command that happens to have the name.
		if f != nil && f.node.(*ast.FuncDecl).Type.Results.NumFields() < 2 && !slices.ContainsFunc(p.roots, func(r *root) bool { return r.fn == f && r.kind == k }) {
			title := "a method of " + types.TypeString(pointee(t), (*types.Package).Name)
			p.roots = append(p.roots, &root{kind: k, title: title, entry: f.node, fn: f})
		}
	}
}

func isFramework(t types.Type, name string) bool { return types.Unalias(t).String() == framework+name }

func isMeta(v types.Object) bool { return isFramework(v.Type(), "statemachine.Meta") }

// qualified returns a name together with the package or value in front of it, if there is one.
func (p *program) qualified(id *ast.Ident) ast.Expr {
	if s, ok := p.parent[id].(*ast.SelectorExpr); ok && s.Sel == id {
		return s
	}
	return id
}

// selected returns the field or method that follows a name, or "".
func (p *program) selected(id *ast.Ident) string {
	if s, ok := p.parent[p.qualified(id)].(*ast.SelectorExpr); ok {
		return s.Sel.Name
	}
	return ""
}

// checkDeclarations reports commands and methods that the framework never gets to call.
func (p *program) checkDeclarations() {
	for v, r := range p.commands {
		isServed := slices.ContainsFunc(p.served, func(t types.Type) bool { return types.Identical(t, r.state) })
		isOnlyCalled := every(p.uses[v], func(use *ast.Ident) bool {
			return matches(p.selected(use), "Call Start With DecodeResponse Watch Updates")
		})
		if isServed && isOnlyCalled && isGlobal(v) {
			p.report(r.entry, nil, fmt.Sprintf("no service registers %s, so the cluster rejects %s as unknown", v.Name(), r.title),
				"Pass the command to server.Typed or server.OnDisk.")
		}
	}
	for _, r := range p.roots {
		if r.state == nil {
			continue
		}
		wake := p.method(r.state, nil, "Wake")
		next, _, _ := types.LookupFieldOrMethod(r.state, true, nil, "NextWake")
		if wake != nil && next == nil && len(wake.params) == 2 && isMeta(wake.params[1]) && len(p.uses[p.Defs[wake.node.(*ast.FuncDecl).Name]]) == 0 {
			p.report(wake.node, nil, "Wake is never called, because the state has no method NextWake", "Add NextWake() time.Time.")
		}
	}
}
