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
	dir  string // of its main package; "" = the user has named an executable
	path string // of the executable
	// previous is the path of a copy of the executable that the cluster has last accepted, and sum its hash. Nodes start from
	// it while path has a program that they are not to run.
	previous string
	sum      [sha256.Size]byte
}

// findProgram takes an executable, or a directory with a Go program, which is to be built as name in DevDir.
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

// BuildProgram returns the path of an executable, which it builds if source is a directory. It leaves the executable of a
// running connect dev alone.
func BuildProgram(ctx context.Context, source string) (string, error) {
	p, err := findProgram(source, "tool")
	if err != nil {
		return "", err
	}
	return p.path, p.build(ctx) // the go command makes DevDir
}

// build makes the executable, unless the user does. After an error the former one is still there.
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

// keep makes the executable the previous one.
func (p *devProgram) keep() error {
	binary, err := os.ReadFile(p.path)
	if err != nil {
		return err
	}
	p.sum = sha256.Sum256(binary)
	return cli.ReplaceFile(p.previous, binary, 0o755)
}

// isNew reports whether the executable differs from the previous one.
func (p *devProgram) isNew() (bool, error) {
	binary, err := os.ReadFile(p.path)
	return sha256.Sum256(binary) != p.sum, err
}

// goPackage is a package as go list describes it.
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

// isEditable reports whether the module is in a directory of the user, and not in the module cache.
func (m *goModule) isEditable() bool {
	return m != nil && (m.Version == "" || m.Replace != nil && m.Replace.Version == "")
}

// sources returns the files that the program is made of. It is nil if the go command cannot tell, as with a broken go.mod.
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
	modules := map[string]string{} // directories by the path of the module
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
		for _, pkg := range missing { // it may be imported before it is written
			if rest, ok := strings.CutPrefix(pkg, module+"/"); ok {
				files.add(filepath.Join(dir, filepath.FromSlash(rest)), sourcePatterns...)
			}
		}
	}
	return files
}

// sourcePatterns match the files of a package that the go command does not ignore, and its tests.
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
