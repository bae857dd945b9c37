package manual_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

var servesTypedCommands = regexp.MustCompile(`server\.(Typed|New)\(`)

// typedExamples returns the directories of this module's examples that serve typed commands.
func typedExamples(t *testing.T) (dirs []string) {
	err := filepath.WalkDir(repository+"/example", func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		if _, err := os.Stat(filepath.Join(path, "go.mod")); err == nil {
			return fs.SkipDir
		}
		if source, _ := os.ReadFile(filepath.Join(path, "main.go")); servesTypedCommands.Match(source) {
			dirs = append(dirs, path)
		}
		return nil
	})
	if err != nil || len(dirs) == 0 {
		t.Fatalf("found no examples: %v", err)
	}
	return dirs
}

// Package proctest fails a test whose node logs a state warning.
func TestNoExampleWarnsAtStartup(t *testing.T) {
	proctest.Long(t) // it links every example
	t.Parallel()
	for _, dir := range typedExamples(t) {
		t.Run(dir[len(repository+"/example/"):], func(t *testing.T) {
			a := porttest.Addresses(t, 4)
			member := harness.Member{Client: a[0], Peer: a[1], Admin: a[2], HTTP: a[3]}
			c := proctest.NewWith(t, proctest.Build(t, dir), "test", []harness.Member{member}, "")
			c.StartAll()
			c.Ready()
		})
	}
}
