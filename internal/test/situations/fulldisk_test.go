package situations

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
)

func fullDiskRows() []row {
	return []row{{situation: overview.DiskFull, config: "[log]\nsegment = \"1MiB\"\n[limits]\nentry = \"64KiB\"\ncommand = \"64KiB\"\n",
		cause: fillDisk, says: "make room", byHand: func(d *drill) { d.must(os.Remove(fillerOf(d.Nodes[2]))) }}}
}

func fillerOf(n *proctest.Node) string { return filepath.Join(n.Dir, "..", "filler") }

// fillDisk moves the third node to a small file system, fills that with a file, and writes until the log has no room.
func fillDisk(d *drill) {
	n, disk := d.Nodes[2], d.t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=32m", "connect-test", disk).CombinedOutput(); err != nil {
		d.t.Skipf("a small file system needs root on Linux to mount it: %v: %s", err, out)
	}
	d.t.Cleanup(func() { d.must(exec.Command("umount", "-l", disk).Run()) })
	d.Kill(n)
	d.must(os.CopyFS(filepath.Join(disk, "data"), os.DirFS(n.Dir)))
	n.Dir = filepath.Join(disk, "data")
	d.Start(n)
	d.Ready()
	if os.WriteFile(fillerOf(n), make([]byte, 32<<20), 0o600) == nil {
		d.t.Fatal("the disk has room")
	}
	d.Await("the log is full", func() bool {
		d.send(d.Nodes[0], "pad "+strings.Repeat("x", 60<<10))
		return n.Report().Log.Full
	})
}
