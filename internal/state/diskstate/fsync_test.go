package diskstate_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/test/fsynctest"
	"github.com/connectraft/connect/statemachine"
)

// Unlike the other tests, this one does not set Options.NoSync.
func TestCommitIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		m := must(diskstate.New(inMemory[texts](), diskstate.Options{}))
		must(m.Open(dir))
		defer m.Close()

		calls := fsynctest.Record(t, dir, func() error { return m.Commit([]statemachine.Record{record("at", strings.Repeat("x", 1<<20))}) })
		calls.WantSynced("maps.db")
		// On some file systems, fdatasync does not make the new size durable.
		calls.After("resize maps.db").Before("write maps.db").WantSynced("maps.db")
	})
}

func TestCompactedFileIsDurableBeforeItIsInstalled(t *testing.T) {
	fsynctest.Run(t, func() {
		m := openHosted(t, t.TempDir(), 10, 1000)
		c := must(m.StartCompaction())
		defer c.Cancel()
		fsynctest.Record(t, m.dir, func() error {
			_, err := c.Step()
			return err
		}).WantSynced("maps.db.tmp")

		calls := fsynctest.Record(t, m.dir, func() error {
			_, err := m.Install(c)
			return err
		})
		calls.Before("rename maps.db").WantSynced("maps.db.tmp")
		calls.WantSynced(".")
	})
}

func TestReceivedFileIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		m, dir := openHosted(t, t.TempDir(), 10, 1000), t.TempDir()
		file := must(m.send())
		fsynctest.Record(t, dir, func() error {
			_, err := m.ReceiveFile(t.Context(), dir, int64(len(file)), bytes.NewReader(file))
			return err
		}).WantSynced("maps.db", ".")
	})
}
