package vet

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"
)

// Responses and effect results carry only the code and the text of an error. An error variable without a code (a plain
// sentinel) is compared by identity, so it never matches the error that arrives.

const declareWithCode = `Declare the error with statemachine.NewError("CODE", "text") at %s, and test it with errors.Is.`

// isPlainSentinel reports whether id names a package variable that holds an error without a code.
func (p *program) isPlainSentinel(id *ast.Ident) bool {
	c := p.call(p.resolve(id), "errors.New fmt.Errorf")
	return isGlobal(p.object(id)) && c != nil && len(c.Args) == 1
}

// hasCode reports whether e is an error with a code. Callers can match every error that wraps it.
func (p *program) hasCode(e ast.Expr) bool {
	return isFramework(pointee(p.TypeOf(e)), "statemachine.Error")
}

// isCompared reports whether a name is an operand of a comparison, a switch or errors.Is.
func (p *program) isCompared(id *ast.Ident) bool {
	test := p.parent[p.qualified(id)]
	return is[*ast.BinaryExpr](test) || is[*ast.SwitchStmt](test) || is[*ast.CaseClause](test) || p.call(test, "errors.Is") != nil
}

// comparedSentinels returns the plain sentinels that the variable err is compared with.
func (p *program) comparedSentinels(err types.Object) (list []*ast.Ident) {
	for _, use := range p.uses[err] {
		if !p.isCompared(use) {
			continue
		}
		test := p.parent[use]
		for id := range all[*ast.Ident](test) {
			outer := p.parent[p.qualified(id)]
			if p.isPlainSentinel(id) && (outer == test || is[*ast.CaseClause](outer)) {
				list = append(list, id)
			}
		}
	}
	return list
}

// checkSentinels reports a caller that compares a command's error with a plain sentinel.
func (p *program) checkSentinels(c typedCall) {
	if !every(p.values[c.err], func(e ast.Expr) bool { return p.call(e, "statemachine.Command.Call") != nil }) {
		return
	}
	for _, id := range p.comparedSentinels(c.err) {
		if slices.ContainsFunc(p.reach(c.command.entry, ""), func(s step) bool { return p.mentions(s.node, p.object(id)) }) {
			p.report(id, nil, fmt.Sprintf("the error from Call never matches %s: callers receive only the text of an error without a code",
				id.Name), fmt.Sprintf(declareWithCode, p.place(p.resolve(id))))
		}
	}
}

// checkEffectErrors reports a result handler that compares the effect's error with a plain sentinel.
func (p *program) checkEffectErrors() {
	for c := range all[*ast.CallExpr](p.sources...) {
		if p.call(c, "statemachine.Effect") == nil {
			continue
		}
		handler := p.function(c.Args[len(c.Args)-1])
		if handler == nil {
			continue
		}
		err := handler.params[len(handler.params)-1]
		if len(p.values[err]) > 0 { // the parameter also holds other errors
			continue
		}
		for _, id := range p.comparedSentinels(err) {
			p.report(id, nil, fmt.Sprintf("the effect's error never matches %s: the log stores only the text of an error without a code",
				id.Name), fmt.Sprintf(declareWithCode, p.place(p.resolve(id))))
		}
	}
}

// checkExportedErrors reports the exported plain sentinels that typed commands return.
func (p *program) checkExportedErrors() {
	for _, r := range p.roots {
		if r.state == nil || r.fn == nil {
			continue
		}
		for _, id := range p.returnedSentinels(r.fn, map[types.Object]bool{}) {
			if id.IsExported() {
				p.report(p.resolve(id), r.chain(), fmt.Sprintf("remote callers cannot match %s, which is returned at %s: they receive "+
					"only the text of an error without a code", id.Name, p.place(id)),
					`Declare the error with statemachine.NewError("CODE", "text"), or unexport it.`)
			}
		}
	}
}

// returnedSentinels returns the plain sentinels that may be the last result of f. It omits those that f tests for, because f
// probably handles them.
func (p *program) returnedSentinels(f *function, seen map[types.Object]bool) (list []*ast.Ident) {
	for r := range all[*ast.ReturnStmt](f.body) {
		if len(r.Results) > 0 {
			list = append(list, p.sentinelsIn(r.Results[len(r.Results)-1], seen)...)
		}
	}
	return slices.DeleteFunc(list, func(sentinel *ast.Ident) bool {
		return has(f.body, func(id *ast.Ident) bool { return p.object(id) == p.object(sentinel) && p.isCompared(id) })
	})
}

// sentinelsIn returns the plain sentinels that an error expression may be or wrap.
func (p *program) sentinelsIn(e ast.Expr, seen map[types.Object]bool) (list []*ast.Ident) {
	var sources []ast.Expr
	switch e := ast.Unparen(e).(type) {
	case *ast.SelectorExpr:
		sources = []ast.Expr{e.Sel}
	case *ast.CallExpr:
		sources = []ast.Expr{e.Fun}
		if p.call(e, "fmt.Errorf errors.Join") != nil && !slices.ContainsFunc(e.Args, p.hasCode) {
			sources = e.Args
		}
	case *ast.Ident:
		o := p.object(e)
		if p.isPlainSentinel(e) {
			return []*ast.Ident{e}
		}
		if seen[o] {
			return nil
		}
		seen[o] = true
		if f := p.funcs[o]; f != nil {
			return p.returnedSentinels(f, seen)
		}
		if isLocal(o) {
			sources = p.values[o]
		}
	}
	for _, source := range sources {
		list = append(list, p.sentinelsIn(source, seen)...)
	}
	return list
}
