package vet

import (
	"go/ast"
	"go/types"
	"slices"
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
	Variable  string // the name of the environment variable that it reads, if that is a literal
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

// suspectNames has the patterns of imported names by cause. Unlike hazards, it includes names that are often harmless.
var suspectNames = map[Cause]string{
	ByClock:       "time.Now time.Since time.Until",
	ByTimer:       "time.AfterFunc time.NewTimer time.NewTicker time.Tick",
	ByRandom:      "rand.* uuid.* ulid.* maphash.MakeSeed",
	ByMapOrder:    "maps.Keys maps.Values maps.All",
	ByAddress:     "unsafe.Pointer",
	ByZone:        "time.Local time.Unix time.UnixMilli time.UnixMicro time.Parse",
	ByProcess:     "os.Getpid os.Getppid os.Hostname os.Args os.Executable runtime.GOMAXPROCS runtime.NumCPU runtime.NumGoroutine",
	ByEnvironment: "os.Getenv os.LookupEnv os.Environ",
	ByOutside: "os.ReadFile os.WriteFile os.Open os.OpenFile os.Create os.Stat os.ReadDir os.Remove net.Dial net.DialTimeout " +
		"net.LookupHost net.LookupIP http.Get http.Post http.PostForm http.Head http.NewRequest http.NewRequestWithContext " +
		"smtp.SendMail exec.Command exec.CommandContext sql.Open",
}

// Suspects returns the suspect lines of functions, and of the functions and variables of their packages that they use.
// A method call leads to every method with that name.
func (s *Source) Suspects(functions ...Func) (found []Suspect) {
	var queue []ast.Node
	visit := func(more ...ast.Node) {
		for _, code := range more {
			if code != nil && !slices.Contains(queue, code) {
				queue = append(queue, code)
			}
		}
	}
	for _, f := range functions {
		visit(s.find(f))
	}
	for i := 0; i < len(queue); i++ {
		code := queue[i]
		if d, ok := code.(*ast.FuncDecl); ok && d.Body != nil {
			code = d.Body
		}
		ast.Inspect(code, func(n ast.Node) bool {
			found = append(found, s.suspectsAt(n, isInitializer(queue[i]))...)
			switch n := n.(type) {
			case *ast.CallExpr:
				if method, ok := n.Fun.(*ast.SelectorExpr); ok && !is[*types.PkgName](s.base(method)) {
					visit(s.named[s.symbolAt(n, "."+method.Sel.Name)]...)
				}
				// Map order does not matter for what is sorted immediately.
				return !strings.HasPrefix(lastName(n.Fun), "Sorted") || len(n.Args) != 1
			case *ast.Ident:
				if s.qualified(n) == n && !isLocal(s.object(n)) {
					visit(s.named[s.symbolAt(n, n.Name)]...)
				}
			}
			return true
		})
	}
	return found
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
			if literal, ok := n.Args[0].(*ast.BasicLit); ok {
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
