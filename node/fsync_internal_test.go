package node

import (
	"os"
	"testing"

	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/test/fsynctest"
)

func TestRetiringADirectoryIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		d := dataDir(t.TempDir())
		createFiles(t, d.path("wal"), 2)
		calls := fsynctest.Record(t, string(d), func() error { return d.moveAside("wal") })
		calls.Before("create wal").WantSynced(".")
		calls.WantSynced(".")
	})
}

func TestEmptyingALinkedDirectoryIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		d, volume := dataDir(t.TempDir()), t.TempDir()
		if err := os.Symlink(volume, d.path("wal")); err != nil {
			t.Fatal(err)
		}
		createFiles(t, volume, 2)
		fsynctest.Record(t, d.path("wal"), func() error { return d.removeFiles("wal") }).WantSynced(".")

		createFiles(t, volume, 2)
		calls := fsynctest.Record(t, d.path("wal"), func() error { return d.moveAside("wal") })
		calls.Before("rename ended").WantSynced("ended.part")
		calls.WantSynced(".")
	})
}

// Otherwise a power failure could leave a part of the files under the old name.
func TestDeletedWALIsDurablyRenamedFirst(t *testing.T) {
	fsynctest.Run(t, func() {
		d := emptyDirectory(t)
		createFiles(t, d.path("wal"), 2)
		calls := fsynctest.Record(t, string(d.dataDir), d.DeleteLog)
		calls.Before("create wal").WantSynced(".") // the files are deleted even if this step fails
		calls.Before("remove wal.deleted/*").WantSynced(".")
	})
}

func TestDeletedShardIsDurablyRenamedFirst(t *testing.T) {
	fsynctest.Run(t, func() {
		d := emptyDirectory(t)
		n := d.node
		n.directory.dataDir, n.reconciler = d.dataDir, &groupReconciler{node: n}
		createFiles(t, datadir.StatePath(n.options.Dir, 2), 2)

		fsynctest.Record(t, n.options.Dir, func() error {
			done := make(chan error)
			host := &shardHost{node: n}
			host.DeleteShard(2, func(err error) { done <- err })
			return <-done
		}).Before("remove state/*/*").WantSynced("state")
	})
}

func TestRecreatedSnapshotDirectoryIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		w := &fileWatch{node: &Node{directory: directory{dataDir: dataDir(dir)}}}
		w.suspect.Store(true)
		fsynctest.Record(t, dir, func() error {
			w.checkSnapshotDir()
			return nil
		}).After("create snap").WantSynced(".")
	})
}
