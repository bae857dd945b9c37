package dev

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
)

// devProgram is the program that connect dev runs.
type devProgram struct {
	dir  string // directory of the main package; empty for a prebuilt binary
	path string // path of the binary
	// previous is the path of a copy of the last accepted binary, and sum is its hash. Nodes start from this copy while the
	// binary at path is untested or has failed.
	previous string
	sum      [sha256.Size]byte
}

// findProgram resolves source, which is either a binary or the directory of a main package to build as DevDir/name.
func findProgram(source, name string) (*devProgram, error) {
	info, err := os.Stat(source)
	if err != nil {
		return nil, err
	}
	if source, err = filepath.Abs(source); err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(clusterfile.DevDir)
	if err != nil {
		return nil, err
	}
	suffix := ""
	if runtime.GOOS == "windows" {
		suffix = ".exe"
	}
	p := &devProgram{path: source, previous: filepath.Join(dir, "previous"+suffix)}
	if info.IsDir() {
		p.dir, p.path = source, filepath.Join(dir, name+suffix)
	}
	return p, nil
}

// BuildBinary returns the path of the binary for source, building it if source is a directory. It does not overwrite the binary
// of a running connect dev.
func BuildBinary(ctx context.Context, source string) (string, error) {
	p, err := findProgram(source, "tool")
	if err != nil {
		return "", err
	}
	return p.path, p.build(ctx) // go build creates DevDir
}

// build compiles the program, unless it is prebuilt. A failed build leaves the existing binary in place.
func (p *devProgram) build(ctx context.Context) error {
	if p.dir == "" {
		return nil
	}
	if out, err := p.goCommand(ctx, "build", "-o", p.path, ".").CombinedOutput(); err != nil {
		return cli.Failf("failed to build the program in %s: %w\n%s", p.dir, err, cli.Printable(string(bytes.TrimSpace(out))))
	}
	return nil
}

func (p *devProgram) goCommand(ctx context.Context, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, "go", args...)
	command.Dir = p.dir
	command.WaitDelay = time.Second // after an interrupt the compiler may still hold the output open
	return command
}

// saveCopy saves the current binary for rollbacks.
func (p *devProgram) saveCopy() error {
	binary, err := os.ReadFile(p.path)
	if err != nil {
		return err
	}
	p.sum = sha256.Sum256(binary)
	return cli.ReplaceFile(p.previous, binary, 0o755)
}

// isNew reports whether the binary differs from the saved copy.
func (p *devProgram) isNew() (bool, error) {
	binary, err := os.ReadFile(p.path)
	return sha256.Sum256(binary) != p.sum, err
}

// goPackage is a package in the output of go list -json.
type goPackage struct {
	ImportPath, Dir           string
	Standard                  bool
	EmbedPatterns, EmbedFiles []string
	Module                    *goModule
}

type goModule struct {
	Path, Version, Dir string
	Replace            *goModule
}

// isEditable reports whether the module is a local directory outside the module cache.
func (m *goModule) isEditable() bool {
	return m != nil && (m.Version == "" || m.Replace != nil && m.Replace.Version == "")
}

// sources returns the files to watch, or nil if go list fails, for example on an invalid go.mod.
func (p *devProgram) sources(ctx context.Context) fileSet {
	if p.dir == "" {
		return fileSet{filepath.Dir(p.path): {literal(filepath.Base(p.path))}}
	}
	out, err := p.goCommand(ctx, "list", "-e", "-deps", "-json=ImportPath,Dir,Standard,EmbedPatterns,EmbedFiles,Module", ".").Output()
	if err != nil {
		return nil
	}
	files := fileSet{}
	files.add(p.dir, sourcePatterns...)
	modules := map[string]string{} // module path to directory
	var missing []string
	for list := json.NewDecoder(bytes.NewReader(out)); ; {
		var pkg goPackage
		if list.Decode(&pkg) != nil {
			break
		}
		switch {
		case pkg.Standard:
		case pkg.Dir == "" || pkg.Module == nil:
			missing = append(missing, pkg.ImportPath)
		case pkg.Module.isEditable():
			modules[pkg.Module.Path] = pkg.Module.Dir
			files.add(pkg.Dir, slices.Concat(sourcePatterns, pkg.embedded())...)
		}
	}
	for module, dir := range modules {
		files.add(dir, "go.mod", "go.sum", "go.work")
		for _, pkg := range missing { // a package may be imported before it is created
			if rest, ok := strings.CutPrefix(pkg, module+"/"); ok {
				files.add(filepath.Join(dir, filepath.FromSlash(rest)), sourcePatterns...)
			}
		}
	}
	return files
}

// sourcePatterns match a package's source files, except those that the go command ignores.
var sourcePatterns = []string{"[^._]*.go", "[^._]*.[chs]"}

// embedded returns patterns for the files that a package embeds, and for new files in the directories that it embeds.
func (p *goPackage) embedded() (patterns []string) {
	for _, pattern := range p.EmbedPatterns {
		patterns = append(patterns, strings.TrimPrefix(pattern, "all:"))
	}
	for _, file := range p.EmbedFiles {
		patterns = append(patterns, literal(file))
		if dir := path.Dir(file); dir != "." {
			patterns = append(patterns, literal(dir)+"/[^._]*")
		}
	}
	return patterns
}
