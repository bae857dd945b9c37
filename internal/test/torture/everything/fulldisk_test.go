package everything

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/connectraft/connect/internal/operate/admin"
)

// fillDisks fills the disk of a memory node, and then that of a disk node.
func (r *run) fillDisks() {
	r.fillDisk(inMemory)
	r.settle()
	r.fillDisk(onDisk)
}

// fillDisk moves a node to a small file system, and lets another file take all free space. The cluster must keep accepting
// writes, and the node must recover without a restart when the file is deleted.
func (r *run) fillDisk(storage string) {
	n, disk := r.randomMemberWith(storage), r.t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=512m", "connect-test", disk).CombinedOutput(); err != nil {
		r.t.Logf("  skipped: a small file system needs root on Linux to mount it: %v: %s", err, out)
		return
	}
	r.t.Cleanup(func() {
		r.cluster.Kill(n)
		must(r.t, exec.Command("umount", "-l", disk).Run())
	})
	r.terminate(n)
	must(r.t, os.CopyFS(filepath.Join(disk, "data"), os.DirFS(n.Dir)))
	must(r.t, os.RemoveAll(n.Dir))
	n.Dir = filepath.Join(disk, "data")
	r.start(n)
	r.settle()

	// The status may never show a full WAL, because a node with on-disk state can compact it within milliseconds.
	timesFull := func() int { return r.timesLogged(n, "out of disk space or file descriptors for the next WAL segment") }
	before := timesFull()
	filler, err := os.Create(filepath.Join(disk, "filler"))
	must(r.t, err)
	r.await(fmt.Sprintf("node %d rejects commands for lack of space", n.ID), func() bool {
		must(r.t, writeUntilFull(filler)) // refill on each poll, because the node frees space
		status := n.Report()
		return status.Log.Full || timesFull() > before || status.Disk.Shortage == admin.ShortageNoCommands
	})
	r.awaitWrites()
	must(r.t, errors.Join(filler.Close(), os.Remove(filler.Name())))
}

func writeUntilFull(f *os.File) error {
	block := make([]byte, 1<<20)
	for {
		_, err := f.Write(block)
		if errors.Is(err, syscall.ENOSPC) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
