package situations

import (
	"os"
	"os/exec"
	"path/filepath"

	"github.com/connectraft/connect/internal/operate/overview"
)

func shortDiskRows() []row {
	return []row{{situation: overview.DiskShort,
		config: "[log]\nsegment = \"512KiB\"\n[limits]\nentry = \"32KiB\"\ncommand = \"32KiB\"\n",
		cause:  outgrowDisk, says: "another member leads", command: "connect snapshot 3 ",
		byHand: func(d *drill) {
			d.must(os.Remove(d.Nodes[2].Dir + bloats))
			d.write()
		}}}
}

// outgrowDisk moves the third node to a file system that has room for one snapshot of its bloated state, and not for the next.
func outgrowDisk(d *drill) {
	n, disk := d.Nodes[2], d.t.TempDir()
	if err := exec.Command("mount", "-t", "tmpfs", "-o", "size=8m", "short", disk).Run(); err != nil {
		d.t.Skipf("mounting a small file system needs root on Linux: %v", err)
	}
	d.t.Cleanup(func() { d.must(exec.Command("umount", "--lazy", disk).Run()) })
	from := os.DirFS(n.Dir)
	d.Kill(n)
	n.Dir = filepath.Join(disk, "3")
	d.must(os.CopyFS(n.Dir, from))
	d.must(os.WriteFile(n.Dir+bloats, nil, 0o600))
	d.Start(n)
	d.Ready()
	d.connect("snapshot 3")
}
