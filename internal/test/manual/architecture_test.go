package manual_test

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// goPaths returns the paths of the repository's Go files, relative to its root. It omits test data, hidden directories and dependencies.
func goPaths(t *testing.T) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(repository), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if d.IsDir() && (d.Name() == "testdata" || isForeign(d.Name())) {
			return fs.SkipDir
		}
		if path.Ext(name) == ".go" {
			paths = append(paths, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// treeDirectories returns the paths in a directory tree. Names end with a slash, and each level is indented by two spaces.
func treeDirectories(tree string) (dirs []string) {
	parents := map[int]string{} // by indentation
	for line := range strings.Lines(tree) {
		indent := len(line) - len(strings.TrimLeft(line, " "))
		for _, name := range strings.Fields(line) {
			if strings.HasSuffix(name, "/") {
				parents[indent] = path.Join(parents[indent-2], name)
				dirs = append(dirs, parents[indent])
			}
		}
	}
	return dirs
}

func TestArchitectureListsExistingPackages(t *testing.T) {
	text, err := readPage("internals/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "## Packages")
	listed := treeDirectories(fenced.FindString(section))
	for _, dir := range listed {
		if _, err := os.Stat(filepath.Join(repository, dir)); err != nil {
			t.Errorf("architecture.md lists %s, which does not exist", dir)
		}
	}
	if len(listed) == 0 {
		t.Error("architecture.md lists no package")
	}
}

func TestReadmeCountsTheDepartures(t *testing.T) {
	architecture, err := readPage("internals/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	readme, err := readPage("../README.md")
	if err != nil {
		t.Fatal(err)
	}

	_, section, _ := strings.Cut(string(architecture), "\n## Departures from etcd's raft\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := strings.Count(section, "\n| ") - 1 // without the header
	if want := fmt.Sprintf("departs from plain Raft in %d places", rows); !strings.Contains(string(readme), want) {
		t.Errorf("README.md does not say that Connect %s", want)
	}
}

// Unlike TestLinksResolve, this also covers code blocks, and file names without a directory.
func TestGoFilesNamedInInternalsExist(t *testing.T) {
	files := goPaths(t)
	for _, page := range pages(t) {
		if filepath.Dir(page) != "internals" {
			continue
		}
		text, err := readPage(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range captured(`\b([a-z][\w/]*\.go)\b`, string(text)) {
			if !slices.ContainsFunc(files, func(file string) bool { return strings.HasSuffix("/"+file, "/"+name) }) {
				t.Errorf("%s names %s, which does not exist", page, name)
			}
		}
	}
}
