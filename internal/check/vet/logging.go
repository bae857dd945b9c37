package vet

import (
	"go/ast"
	"go/types"
	"slices"
)

func (p *program) isLogging(n ast.Node) bool {
	if c := p.call(n, "fmt.Fprint* io.WriteString os.File.Write*"); c != nil {
		to := p.receiver(c)
		if to == nil {
			to = c.Args[0]
		}
		return matches(p.name(p.resolve(to)), "os.Stdout os.Stderr")
	}
	return p.call(n, logging) != nil
}

// isOnlyLogged reports whether the value of an expression ends up in logs and metrics, and nowhere else.
func (p *program) isOnlyLogged(n ast.Node) bool { return p.flowsToLogs(n, map[types.Object]bool{}) }

func (p *program) flowsToLogs(n ast.Node, seen map[types.Object]bool) bool {
	through := func(o types.Object) bool {
		if o == nil || seen[o] {
			return o != nil
		}
		seen[o] = true
		return every(p.uses[o], func(use *ast.Ident) bool { return p.flowsToLogs(use, seen) })
	}
	isPath := true // n is the variable or a part of it, and not an index
	for ; ; n = p.parent[n] {
		switch outer := p.parent[n].(type) {
		case *ast.CallExpr:
			if p.isLogging(outer) || p.isMetric(outer) {
				return true
			}
			if p.call(outer, "statemachine.Write statemachine.Read statemachine.Upgrade") != nil { // the value is the command's result
				return false
			}
			for param, arg := range p.bindings(outer) {
				if arg == n && through(param) {
					return true
				}
			}
			isPath = false
		case *ast.AssignStmt:
			// A command that reads a package variable again is reported there.
			return isPath && slices.Contains(outer.Lhs, n.(ast.Expr)) || p.isPure(outer) && every(outer.Lhs, func(e ast.Expr) bool {
				return isGlobal(p.base(e)) || is[*ast.Ident](e) && (p.object(e) == nil || through(p.object(e)))
			})
		case *ast.IncDecStmt:
			return isPath || isGlobal(p.base(outer.X))
		case *ast.ValueSpec:
			return every(outer.Names, func(id *ast.Ident) bool { return through(p.object(id)) })
		case *ast.ReturnStmt:
			d := enclosing[*ast.FuncDecl](p, outer)
			return d != nil && enclosing[*ast.FuncLit](p, outer) == nil && len(p.uses[p.Defs[d.Name]]) > 0 && through(p.Defs[d.Name])
		case *ast.IfStmt:
			return outer.Else == nil && p.onlyLogs(outer.Body.List, 3) || p.isLogHelper(enclosing[*ast.FuncDecl](p, outer), 3)
		case ast.Expr:
			isPath = isPath && (operand(outer) == n || is[*ast.SelectorExpr](outer))
		default:
			return false
		}
	}
}

// isMetric reports whether a call only hands values to an atomic counter or to a package variable, and gets nothing back.
func (p *program) isMetric(c *ast.CallExpr) bool {
	if !is[*ast.ExprStmt](p.parent[c]) && !is[*ast.DeferStmt](p.parent[c]) {
		return false
	}
	return p.call(c, "sync/atomic.*") != nil || p.receiver(c) != nil && isGlobal(p.base(p.receiver(c))) &&
		every(c.Args, func(arg ast.Expr) bool { return !p.isReference(arg) && !holdsFunctions(p.TypeOf(arg)) })
}

// isPure reports whether an assignment has no result but what it assigns. A call such as rand.Read(b) has one in b.
func (p *program) isPure(a *ast.AssignStmt) bool {
	return !has(a, func(c *ast.CallExpr) bool { return p.call(c, "crypto/rand.Read math/rand.Read io.ReadFull") != nil })
}

func (p *program) isLogHelper(d *ast.FuncDecl, depth int) bool {
	return d != nil && d.Type.Results == nil && depth > 0 && p.onlyLogs(d.Body.List, depth-1)
}

// onlyLogs reports whether statements do nothing but log.
func (p *program) onlyLogs(list []ast.Stmt, depth int) bool {
	return every(list, func(s ast.Stmt) bool {
		switch s := s.(type) {
		case *ast.IfStmt:
			isGuard := len(s.Body.List) == 1 && is[*ast.ReturnStmt](s.Body.List[0]) && is[*ast.FuncDecl](p.parent[p.parent[s]])
			return s.Else == nil && (isGuard || p.onlyLogs(s.Body.List, depth))
		case *ast.ExprStmt:
			c, _ := s.X.(*ast.CallExpr)
			if c != nil && p.funcs[p.object(c.Fun)] != nil {
				return p.isLogHelper(p.funcs[p.object(c.Fun)].node.(*ast.FuncDecl), depth)
			}
			return p.isLogging(s.X)
		}
		return false
	})
}
