package vet

import (
	"context"
	"go/ast"
	"go/parser"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// Source is the code of a running test, from [LoadSource] or [LoadTested]. Its methods may be called concurrently.
type Source struct {
	*program
	// named has the functions, the methods (as ".name") and the code that initializes each package variable.
	named map[symbol][]ast.Node
	// mapNames has the names of the fields and variables that are Go maps.
	mapNames map[string]bool
	// discarding has the calls whose last result, if any, is discarded.
	discarding []*ast.CallExpr
}

// symbol is a name that is declared in a directory.
type symbol struct{ dir, name string }

// Func identifies a function as the runtime does: by its full name and a line in it.
type Func struct {
	Name, File string
	Line       int
}

// LoadSource reads the Go files in the directories, including tests. It ignores files that it cannot read.
// Unlike [LoadTested] it needs no go command and compiles nothing, so every test can afford it. In return, an expression that depends
// on an imported type has no type.
func LoadSource(dirs ...string) *Source {
	s := &Source{program: newProgram("")}
	for _, dir := range dirs {
		packages := map[string][]*ast.File{}
		entries, _ := os.ReadDir(dir)
		for _, entry := range entries {
			if filepath.Ext(entry.Name()) != ".go" {
				continue
			}
			if file, err := parser.ParseFile(s.files, filepath.Join(dir, entry.Name()), nil, parser.SkipObjectResolution); err == nil {
				packages[file.Name.Name] = append(packages[file.Name.Name], file)
				s.sources = append(s.sources, file)
			}
		}
		for name, files := range packages {
			s.checkWithoutImports(name, files)
		}
	}
	s.index()
	s.indexNames()
	return s
}

// LoadTested reads the package in dir, its tests, and the packages of the same module that they import.
func LoadTested(ctx context.Context, dir string) (_ *Source, err error) {
	defer recoverInto(&err)
	p, err := load(ctx, dir, []string{"."}, true)
	if err != nil {
		return nil, err
	}
	s := &Source{program: p}
	s.indexNames()
	return s, nil
}

func (s *Source) indexNames() {
	s.named, s.mapNames = map[symbol][]ast.Node{}, map[string]bool{}
	for id, o := range s.Defs {
		if is[*types.Var](o) && o.Type() != nil && is[*types.Map](o.Type().Underlying()) {
			s.mapNames[id.Name] = true
		}
	}
	for n := range all[ast.Node](s.sources...) {
		s.noteNames(n)
	}
}

// checkWithoutImports type-checks a package against empty imports, and ignores the resulting errors.
func (s *Source) checkWithoutImports(name string, files []*ast.File) {
	config := types.Config{Error: func(error) {}, Importer: importerFunc(func(imported string) (*types.Package, error) {
		empty := types.NewPackage(imported, path.Base(strings.TrimSuffix(imported, "/v2")))
		empty.MarkComplete()
		return empty, nil
	})}
	pkg, _ := config.Check(name, s.files, files, &s.Info)
	// The type checker skips some operands of invalid expressions, so resolve their names by scope.
	for id := range all[*ast.Ident](files...) {
		if s.ObjectOf(id) == nil {
			_, s.Uses[id] = pkg.Scope().Innermost(id.Pos()).LookupParent(id.Name, id.Pos())
		}
	}
	for selector := range all[*ast.SelectorExpr](files...) {
		if s.Selections[selector] == nil {
			delete(s.Uses, selector.Sel) // a member is in no scope
		}
	}
}

// noteNames records what a node declares or initializes in named, and adds calls to discarding.
func (s *Source) noteNames(n ast.Node) {
	add := func(name string, code ast.Node) {
		key := s.symbolAt(n, name)
		s.named[key] = append(s.named[key], code)
	}
	switch n := n.(type) {
	case *ast.FuncDecl:
		if n.Recv == nil {
			add(n.Name.Name, n)
		} else {
			add("."+n.Name.Name, n)
		}
	case *ast.CallExpr:
		a, isAssigned := s.parent[n].(*ast.AssignStmt)
		if is[*ast.ExprStmt](s.parent[n]) || (isAssigned && lastName(a.Lhs[len(a.Lhs)-1]) == "_") {
			s.discarding = append(s.discarding, n)
		}
	case *ast.ValueSpec:
		for _, name := range n.Names {
			if isGlobal(s.object(name)) {
				add(name.Name, n)
			}
		}
	case ast.Stmt:
		for _, target := range s.targets(n, 0) {
			if v, d := s.base(target), enclosing[*ast.FuncDecl](s.program, n); isGlobal(v) && isInitializer(d) {
				add(v.Name(), d)
			}
		}
	}
}

func (s *Source) symbolAt(n ast.Node, name string) symbol {
	return symbol{filepath.Dir(s.files.File(n.Pos()).Name()), name}
}

// isInitializer reports whether code sets package variables before the program runs.
func isInitializer(code ast.Node) bool {
	if d, _ := code.(*ast.FuncDecl); d != nil {
		return d.Recv == nil && d.Name.Name == "init"
	}
	return is[*ast.ValueSpec](code)
}

// HasTestMain reports whether the tests in a directory have a TestMain.
func (s *Source) HasTestMain(dir string) bool { return len(s.named[symbol{dir, "TestMain"}]) > 0 }

// find returns the declaration or the literal of a function, or nil.
func (s *Source) find(f Func) (found ast.Node) {
	name := strings.NewReplacer("(*", "", ")", "", "[...]", "").Replace(f.Name)
	isWrapper := f.File == "<autogenerated>" // (*T).method for a method of T
	for _, file := range s.sources {
		if !isWrapper && !isSameFile(f.File, s.files.File(file.Pos()).Name()) {
			continue
		}
		hasLine := func(n ast.Node) bool { return s.lineOf(n.Pos()).number <= f.Line && f.Line <= s.lineOf(n.End()).number }
		for _, d := range file.Decls {
			d, _ := d.(*ast.FuncDecl)
			switch {
			case d == nil:
			case isWrapper:
				if d.Recv.NumFields() > 0 && strings.HasSuffix(name, "."+lastName(d.Recv.List[0].Type)+"."+d.Name.Name) {
					return d
				}
			case strings.HasSuffix(name, "."+d.Name.Name) && hasLine(d):
				return d
			}
		}
		if isWrapper {
			continue
		}
		for literal := range all[*ast.FuncLit](file) {
			if hasLine(literal) && (found == nil || s.lineOf(found.Pos()).number < s.lineOf(literal.Pos()).number) {
				found = literal // the innermost one
			}
		}
	}
	return found
}

// isSameFile compares a file name from the runtime, which is not absolute under -trimpath, with that of a source file.
func isSameFile(compiled, source string) bool {
	if filepath.IsAbs(compiled) {
		return filepath.Clean(compiled) == source
	}
	return filepath.Base(compiled) == filepath.Base(source)
}

// Place returns "file:line" of a function, or "" if it is not in the source.
func (s *Source) Place(f Func) string {
	if n := s.find(f); n != nil {
		return s.shortPlace(n)
	}
	return ""
}

func (s *Source) shortPlace(n ast.Node) string { return filepath.Base(s.place(n)) }

// lastName returns x for x, a.x, *x and x[i], and "" for an expression without a name.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case nil:
		return ""
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return lastName(operand(e))
}
