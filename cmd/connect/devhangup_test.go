//go:build unix

package main

import (
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/wal"
)

// Linux also kills the nodes if connect dev dies of the signal. So stop requires the exit code 0, which follows only an orderly stop.
func TestDevStopsNodesWhenTerminalCloses(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	if signal.Ignored(syscall.SIGHUP) {
		t.Skip("under nohup, connect dev ignores SIGHUP")
	}
	f := newDevFolder(t, 1, 0)
	dev := f.dev("--watch=false", proctest.Build(t, "./testdata/devservice"))
	dev.await(readyMessage)

	dev.signal = syscall.SIGHUP
	dev.stop()

	lock, err := wal.Lock(vfs.OS{}, filepath.Join(f.dir, clusterfile.DevDir, "1", "wal"))
	if err != nil {
		t.Fatalf("the node still runs: %v", err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
}
