package cli_test

import (
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/test/fsynctest"
)

func TestReplaceFileIsAtomicAndDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		calls := fsynctest.Record(t, dir, func() error { return cli.ReplaceFile(filepath.Join(dir, "file"), []byte("new"), 0o600) })
		calls.Before("rename file").WantSynced("file.new")
		calls.WantSynced(".")
	})
}
