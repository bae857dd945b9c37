package vet

import (
	"go/ast"
	"go/types"
	"strconv"
	"strings"
)

// Cause is a kind of input that differs between nodes.
type Cause int

const (
	ByClock Cause = iota
	ByTimer
	ByRandom
	ByMapOrder
	ByGoroutine
	ByVariable
	ByAddress
	ByMemory
	ByZone
	ByProcess
	ByEnvironment
	ByOutside
)

// Suspect is a line that may make replicas diverge. Unlike a [Finding] it is only a hint, which explains a divergence that a test
// has observed. Correct code has such lines too, for example to measure how long it takes.
type Suspect struct {
	Cause     Cause
	What      string
	Place     string
	Variable  string // the name of the environment variable that it reads, if the source shows it
	isAtStart bool   // it runs once, to set a package variable
}

// IsPerProcess reports whether the line yields the same for all replicas in a process, and something else in another.
func (s Suspect) IsPerProcess() bool {
	if s.Cause == ByRandom || s.Cause == ByClock {
		return s.isAtStart
	}
	return s.Cause == ByProcess || s.Cause == ByEnvironment
}

func (s Suspect) String() string { return s.What + " at " + s.Place }

// Suspects returns the suspect lines of functions, and of the functions and variables of their packages that they use.
func (s *Source) Suspects(functions ...Func) (found []Suspect) {
	var entries []step
	for _, f := range functions {
		entries = append(entries, step{node: s.find(f)})
	}
	for _, reached := range follow(entries, s.possibleTargets) {
		for n := range ast.Preorder(reached.node) {
			if !s.isExempt(n) {
				found = append(found, s.suspectsAt(n, isInitializer(reached.node))...)
			}
		}
	}
	return found
}

// possibleTargets is like target, but needs no types. A method call leads to every method with that name.
func (s *Source) possibleTargets(e ast.Expr) []ast.Node {
	switch e := e.(type) {
	case *ast.CallExpr:
		if method, ok := e.Fun.(*ast.SelectorExpr); ok && !is[*types.PkgName](s.base(method)) && !s.isExempt(e) {
			return s.named[s.symbolAt(e, "."+method.Sel.Name)]
		}
	case *ast.Ident:
		if s.qualified(e) == e && !isLocal(s.object(e)) && !s.isExempt(e) {
			return s.named[s.symbolAt(e, e.Name)]
		}
	}
	return nil
}

// isExempt reports whether a node is in a function's signature, or is sorted immediately, so that map order does not matter.
func (s *Source) isExempt(n ast.Node) bool {
	for c := enclosing[*ast.CallExpr](s.program, n); c != nil; c = enclosing[*ast.CallExpr](s.program, c) {
		if strings.HasPrefix(lastName(c.Fun), "Sorted") && len(c.Args) == 1 {
			return true
		}
	}
	d := enclosing[*ast.FuncDecl](s.program, n)
	return d != nil && contains(d.Type, n.Pos())
}

func (s *Source) suspectsAt(n ast.Node, isAtStart bool) (found []Suspect) {
	add := func(why Cause, what string) {
		found = append(found, Suspect{Cause: why, What: what, Place: s.shortPlace(n), isAtStart: isAtStart})
	}
	switch n := n.(type) {
	case *ast.AssignStmt, *ast.IncDecStmt:
		for _, target := range s.targets(n, 0) {
			if v := s.base(target); isGlobal(v) {
				add(ByVariable, v.Name())
			}
		}
	case *ast.GoStmt:
		add(ByGoroutine, "go")
	case *ast.SelectStmt:
		add(ByGoroutine, "select")
	case *ast.RangeStmt:
		if s.mapNames[lastName(n.X)] {
			add(ByMapOrder, "range "+lastName(n.X))
		}
	case *ast.BasicLit:
		if strings.Contains(n.Value, "%p") {
			add(ByAddress, "%p")
		}
	case *ast.CallExpr:
		method, _ := n.Fun.(*ast.SelectorExpr)
		switch {
		case method == nil:
		case method.Sel.Name == "Local":
			add(ByZone, "Local")
		case matches(method.Sel.Name, "Add Set Store") && isGlobal(s.base(method)):
			add(ByVariable, s.base(method).Name())
		case matches(s.importedName(method), "os.Getenv os.LookupEnv") && len(n.Args) == 1:
			if literal, ok := s.resolve(n.Args[0]).(*ast.BasicLit); ok {
				variable, _ := strconv.Unquote(literal.Value)
				found = append(found, Suspect{Cause: ByEnvironment, What: "$" + variable, Place: s.shortPlace(n), Variable: variable})
			}
		}
	case *ast.SelectorExpr:
		name := s.importedName(n)
		for why, patterns := range suspectNames {
			if name != "" && matches(name, patterns) {
				add(why, types.ExprString(n))
			}
		}
	}
	return found
}

// importedName returns a name such as "rand.Read" for a member of an imported package, whatever its alias, or "".
func (s *Source) importedName(e *ast.SelectorExpr) string {
	if pkg, ok := s.object(e.X).(*types.PkgName); ok {
		return pkg.Imported().Name() + "." + e.Sel.Name
	}
	return ""
}
