package replaycheck

import (
	"testing"

	"github.com/connectraft/connect/internal/test/fsynctest"
)

func TestCloseMakesTheOutcomesDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		n := &fakeNode{dir: t.TempDir()}
		fsynctest.Record(t, n.dir, func() error {
			r := n.open(1)
			n.apply(r.NewHook(1), "+ +")
			r.Close()
			return nil
		}).WantSynced(fileName, ".")
	})
}
