package vet

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"go/version"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

const framework = "github.com/connectraft/connect/"

// ErrNoSource is wrapped by the error of [Check] if there is no go command, no module or no package.
var ErrNoSource = errors.New("source code not available")

// ErrNewerGo is wrapped by the error of [Check] if this binary cannot read code that a newer Go has compiled.
var ErrNewerGo = errors.New("cannot analyze code of a newer Go")

// listed is a package as go list describes it.
type listed struct {
	ImportPath, Dir, Export string
	GoFiles, CgoFiles       []string
	Module                  *struct{ Main bool }
	Error                   *struct{ Err string }
}

// isOwn reports whether the package is the user's. In the framework's module only the examples and external tests are.
func (l *listed) isOwn() bool {
	rest, isFramework := strings.CutPrefix(l.ImportPath, framework)
	return l.Module != nil && l.Module.Main && len(l.GoFiles) > 0 && len(l.CgoFiles) == 0 &&
		(!isFramework || strings.HasPrefix(rest, "example/") || strings.Contains(rest, "/testdata/") || strings.HasSuffix(rest, "_test"))
}

type importerFunc func(path string) (*types.Package, error)

// Import returns a panic as an error, because the standard importer panics on the export data of a newer Go.
func (f importerFunc) Import(path string) (_ *types.Package, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%v", cause)
		}
	}()
	return f(path)
}

// load type-checks the user's packages from their source, and takes all others from the compiler's export data.
func load(ctx context.Context, dir string, patterns []string, withTests bool) (*program, error) {
	here, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	packages, err := list(ctx, dir, patterns, withTests)
	if err != nil {
		return nil, err
	}
	p := newProgram(here)
	exports, own := map[string]string{}, map[string]*types.Package{}
	compiled := importer.ForCompiler(p.files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	config := types.Config{Importer: importerFunc(func(path string) (*types.Package, error) {
		if pkg := own[path]; pkg != nil {
			return pkg, nil
		}
		return compiled.Import(path)
	})}
	for _, l := range packages { // each comes after those that it imports
		if exports[l.ImportPath] = l.Export; !l.isOwn() {
			continue
		}
		// Listing the directory makes go test discard a cached result when a file is added to a package that the test does not import.
		if _, err := os.ReadDir(l.Dir); err != nil {
			return nil, err
		}
		first := len(p.sources)
		for _, name := range l.GoFiles {
			file, err := parser.ParseFile(p.files, filepath.Join(l.Dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				return nil, explainVersion(ctx, dir, err)
			}
			p.sources = append(p.sources, file)
		}
		if own[l.ImportPath], err = config.Check(l.ImportPath, p.files, p.sources[first:], &p.Info); err != nil {
			return nil, explainVersion(ctx, dir, err)
		}
	}
	if len(own) == 0 {
		return nil, fmt.Errorf("%w: %s matches no package of the module in %s", ErrNoSource, strings.Join(patterns, " "), dir)
	}
	p.index()
	p.findRoots()
	return p, nil
}

// explainVersion returns the error for a package that compiles but cannot be analyzed. A newer go command is the likely cause.
func explainVersion(ctx context.Context, dir string, cause error) error {
	command := exec.CommandContext(ctx, "go", "env", "GOVERSION")
	command.Dir = dir
	out, _ := command.Output()                                     // without a version, the cause is returned as it is
	user, _, _ := strings.Cut(strings.TrimSpace(string(out)), " ") // experiments follow the version
	if version.Compare(version.Lang(user), version.Lang(runtime.Version())) <= 0 {
		return cause
	}
	// The go command may select another toolchain in the clone than in the user's module.
	return fmt.Errorf(`this binary was built with %s, and %w: to reinstall it, run "GOTOOLCHAIN=%s go install ./cmd/connect" `+
		"in a clone of Connect", runtime.Version(), ErrNewerGo, user)
}

func list(ctx context.Context, dir string, patterns []string, withTests bool) (packages []listed, err error) {
	args := []string{"list", "-e", "-export", "-deps", "-buildvcs=false", fmt.Sprint("-test=", withTests),
		"-json=ImportPath,Dir,Export,GoFiles,CgoFiles,Module,Error", "--"}
	command := exec.CommandContext(ctx, "go", append(args, patterns...)...)
	var stderr bytes.Buffer
	command.Dir, command.Stderr = dir, &stderr
	command.WaitDelay = time.Second // after an interrupt the compiler may still hold the output open
	out, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: go list: %w\n%s", ErrNoSource, err, bytes.TrimSpace(stderr.Bytes()))
	}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var l listed
		switch err := decoder.Decode(&l); {
		case err != nil:
			return nil, fmt.Errorf("go list: %w", err)
		case l.Error != nil && len(l.GoFiles) == 0:
			return nil, fmt.Errorf("%w: %s", ErrNoSource, strings.TrimSpace(l.Error.Err))
		case l.Error != nil:
			return nil, fmt.Errorf("%s does not build:\n%s", l.ImportPath, strings.TrimSpace(l.Error.Err))
		}
		if withTests && strings.HasSuffix(l.ImportPath, ".test") { // the generated main package
			continue
		}
		// The variant "p [q.test]" is compiled for the tests of q. It comes after p and replaces it.
		if path, _, isVariant := strings.Cut(l.ImportPath, " ["); isVariant {
			l.ImportPath = path
			packages = slices.DeleteFunc(packages, func(plain listed) bool { return plain.ImportPath == path })
		}
		packages = append(packages, l)
	}
	return packages, nil
}

func newProgram(dir string) *program {
	return &program{
		Info: types.Info{
			Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
			Selections: map[*ast.SelectorExpr]*types.Selection{}, Instances: map[*ast.Ident]types.Instance{},
		},
		dir: dir, files: token.NewFileSet(),
		parent: map[ast.Node]ast.Node{}, funcs: map[types.Object]*function{},
		uses: map[types.Object][]*ast.Ident{}, values: map[types.Object][]ast.Expr{},
		commands: map[types.Object]*root{}, allowed: map[line]bool{}, findings: map[line]Finding{},
	}
}
