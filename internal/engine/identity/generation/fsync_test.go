package generation_test

import (
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/test/fsynctest"
)

func TestPrepareAndCommitAreDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		fsynctest.Record(t, dir, func() error { return generation.Prepare(dir, generation.New("")) }).WantSynced("generation.next", ".")
		fsynctest.Record(t, dir, func() error { return generation.Commit(dir) }).WantSynced(".")
	})
}
