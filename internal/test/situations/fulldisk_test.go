package situations

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
)

func fullDiskRows() []row {
	const config = "[log]\nsegment = \"1MiB\"\n[limits]\nentry = \"64KiB\"\ncommand = \"64KiB\"\n"
	freeSpace := func(d *drill) { d.must(os.RemoveAll(fillerOf(d.Nodes[2]))) }
	return []row{
		{situation: overview.DiskFull, config: config, mounts: true, cause: fillDisk(1 << 20),
			advice: "free up space", manualFix: freeSpace},
		{situation: overview.NoInodes, config: config, mounts: true, cause: fillDisk(0),
			advice: "delete unrelated files", manualFix: freeSpace},
	}
}

func fillerOf(n *proctest.Node) string { return filepath.Join(n.Dir, "..", "filler") }

// fillDisk moves the third node to a small file system, and keeps filling it with writes and files of the given size.
func fillDisk(size int) func(*drill) {
	return func(d *drill) {
		n := d.moveToSmallDisk("size=64m,nr_inodes=256")
		d.Start(n)
		d.Ready()
		d.must(os.Mkdir(fillerOf(n), 0o700))
		files := 0
		d.beforePoll = func() { // refill the disk before each poll, because the node frees space by deleting its own files
			for end := files + 256; os.WriteFile(filepath.Join(fillerOf(n), fmt.Sprint(files)), make([]byte, size), 0o600) == nil; {
				if files++; files > end {
					d.t.Skip("this system ignores the limits of a tmpfs")
				}
			}
			files++ // do not overwrite the partially written file
			for _, to := range d.Nodes[:2] {
				d.send(to, "pad "+strings.Repeat("x", 60<<10))
			}
		}
	}
}

// moveToSmallDisk is moveToDisk for the third node.
func (d *drill) moveToSmallDisk(options string) *proctest.Node {
	d.moveToDisk(d.Nodes[2], options)
	return d.Nodes[2]
}

// moveToDisk kills a node, and moves its directory to a tmpfs.
func (d *drill) moveToDisk(n *proctest.Node, options string) {
	disk := d.mountFor(n, options)
	d.must(os.CopyFS(filepath.Join(disk, "data"), os.DirFS(n.Dir)))
	n.Dir = filepath.Join(disk, "data")
}

// mountFor kills a node, and returns the path of a new tmpfs for it. It skips the test where none can be mounted.
func (d *drill) mountFor(n *proctest.Node, options string) string {
	disk := d.t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", options, "connect-test", disk).CombinedOutput(); err != nil {
		d.t.Skipf("requires root on Linux, to mount a small file system: %v: %s", err, out)
	}
	d.t.Cleanup(func() {
		d.Kill(n) // otherwise it could write under the mount point during the cleanup
		d.must(exec.Command("umount", "-l", disk).Run())
	})
	d.Kill(n)
	return disk
}
