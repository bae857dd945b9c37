package manual_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// volume is a directory of a node that is stored elsewhere.
type volume struct {
	path    string // relative to the data directory
	isMount bool   // otherwise it is a symbolic link, as it also is if the test may not mount
}

// layouts lists the volumes of each node, parents first. The other nodes have plain directories.
var layouts = map[int][]volume{
	1: {{"wal", true}},
	2: {{".", false}, {"wal", false}},
	5: {{".", true}},
	7: {{".", true}, {"wal", true}},
}

const ownMountsVariable = "DOCS_TEST_HAS_OWN_MOUNTS"

func hasOwnMounts() bool { return os.Getenv(ownMountsVariable) != "" }

// runWithOwnMounts runs the test in a child process with a private mount namespace. It returns false if the caller must run
// the test itself, because it is that child or may not create a namespace.
func runWithOwnMounts(t *testing.T) bool {
	if hasOwnMounts() {
		return false
	}
	unshare := []string{"--map-root-user", "--mount"}
	probe := exec.Command("unshare", append(unshare, "mount", "--bind", t.TempDir(), t.TempDir())...)
	if out, err := probe.CombinedOutput(); err != nil {
		t.Logf("cannot mount, so all volumes are symbolic links: %v: %s", err, out)
		return false
	}

	child := exec.Command("unshare", append(unshare, os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$", "-docs.runbooks")...)
	child.Env = append(os.Environ(), ownMountsVariable+"=1")
	child.Stdout, child.Stderr = t.Output(), t.Output()
	child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := child.Run(); err != nil {
		t.Error(err)
	}
	return true
}

func (d *deployment) volumePaths(id int, v volume) (source, target string) {
	target = filepath.Join(d.root(id), "var/lib/queue", v.path)
	return filepath.Join(d.root(id), "volumes", filepath.Base(target)), target
}

// createVolumes prepares the disks of a new machine.
func (d *deployment) createVolumes(id int) {
	for _, v := range layouts[id] {
		source, target := d.volumePaths(id, v)
		d.must(os.MkdirAll(source+"/lost+found", 0o700))
		if !v.isMount || !d.mayMount {
			d.must(os.MkdirAll(filepath.Dir(target), 0o700))
			d.must(os.Symlink(source, target))
		}
	}
}

// mountVolumes mounts each volume at its configured path, wherever a runbook has moved it. It requires that the links still exist.
func (d *deployment) mountVolumes(id int) {
	d.unmountVolumes(id)
	for _, v := range layouts[id] {
		source, target := d.volumePaths(id, v)
		if v.isMount && d.mayMount {
			d.must(os.MkdirAll(target, 0o700))
			d.must(syscall.Mount(source, target, "", syscall.MS_BIND, ""))
		} else if link, _ := os.Readlink(target); link != source {
			d.Fatalf("%s no longer links to its volume", target)
		}
	}
}

func (d *deployment) unmountVolumes(id int) {
	if !d.mayMount {
		return
	}
	for _, line := range slices.Backward(strings.Split(strings.TrimSpace(d.read("/proc/self/mounts")), "\n")) {
		if point := strings.Fields(line)[1]; strings.HasPrefix(point, d.root(id)+"/") {
			d.must(syscall.Unmount(point, syscall.MNT_DETACH))
		}
	}
}
