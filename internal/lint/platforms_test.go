package lint_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

var platforms = flag.String("lint.platforms", "", "comma-separated OS/ARCH pairs to type-check the module for")

// Type checking finds missing system calls and constants that overflow on 32 bits, much faster than cross-compiling.
func TestOtherPlatforms(t *testing.T) {
	if *platforms == "" {
		t.Skip("needs -lint.platforms: see scripts/prove.sh")
	}
	for platform := range strings.SplitSeq(*platforms, ",") {
		goos, goarch, _ := strings.Cut(platform, "/")
		t.Run(platform, func(t *testing.T) { typeCheck(t, goos, goarch) })
	}
}

// listedPackage is a package in the output of go list. It resolves the package's imports for the type checker.
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string
	checked         map[string]*types.Package
}

func (p listedPackage) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}
	return p.checked[cmp.Or(p.ImportMap[path], path)], nil
}

// typeCheck checks the module and its dependencies, which go list prints in dependency order. On macOS, that includes the tests.
func typeCheck(t *testing.T, goos, goarch string) {
	list := exec.Command("go", "list", "-C", "../..", "-deps", "-test="+strconv.FormatBool(goos == "darwin"),
		"-json=ImportPath,Dir,GoFiles,ImportMap", "./...")
	list.Env, list.Stderr = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+goos, "GOARCH="+goarch), t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	fset, checked := token.NewFileSet(), map[string]*types.Package{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		p := listedPackage{checked: checked}
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(p.ImportPath, ".test") { // a generated main package
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
		config := types.Config{Importer: p, Sizes: types.SizesFor("gc", goarch), IgnoreFuncBodies: !strings.HasPrefix(p.ImportPath, module)}
		if checked[p.ImportPath], err = config.Check(p.ImportPath, fset, files, nil); err != nil {
			t.Fatal(err)
		}
	}
}
