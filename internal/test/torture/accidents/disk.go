package accidents

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
)

// disk holds the data of a machine's node. Where mounting is allowed it is an ext4 file system on an
// image file, and a power cut loses what was not synced. Elsewhere it is a plain directory, and a power
// cut only kills the process.
type disk struct {
	dir     string // where it is mounted
	image   string // the file that it is on
	mounted bool
}

// data is the data directory of the node.
func (d *disk) data() string { return filepath.Join(d.dir, "data") }

// store creates disks, in memory if it can, so that the rounds do not all wait for one real disk.
type store struct {
	dir      string
	inMemory bool
	blank    string // an empty file system to copy; empty if disks cannot be mounted
	why      string // why they cannot be mounted
}

const diskBytes = 40 << 20

func newStore(dir string) (*store, error) {
	s := &store{dir: dir}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	if err := run("mount", "-t", "tmpfs", "connect-accidents", dir); err != nil {
		s.why = err.Error()
		return s, nil
	}
	s.inMemory = true
	blank := filepath.Join(dir, "blank")
	err := os.WriteFile(blank, nil, 0o600)
	if err == nil {
		err = os.Truncate(blank, diskBytes)
	}
	if err == nil {
		err = run("mkfs.ext4", "-q", "-m", "0", blank)
	}
	if err == nil {
		err = s.try(blank)
	}
	if err != nil {
		s.why = err.Error()
		return s, nil
	}
	s.blank = blank
	return s, nil
}

// try finds out whether the power of a disk can be cut here.
func (s *store) try(blank string) error {
	d := &disk{dir: filepath.Join(s.dir, "try"), image: blank}
	if err := os.Mkdir(d.dir, 0o755); err != nil {
		return err
	}
	if err := d.mount(); err != nil {
		return err
	}
	return errors.Join(d.cutPower(), d.close(), os.Remove(d.dir))
}

func (s *store) close() error {
	if !s.inMemory {
		return nil
	}
	return run("umount", s.dir)
}

// newDisk creates an empty disk.
func (s *store) newDisk(dir string) (*disk, error) {
	d := &disk{dir: dir}
	if err := os.Mkdir(dir, 0o755); err != nil || s.blank == "" {
		return d, err
	}
	d.image = dir + ".disk"
	if err := run("cp", "--sparse=always", s.blank, d.image); err != nil {
		return nil, err
	}
	return d, d.mount()
}

func (d *disk) mount() error {
	if err := run("mount", "-o", "loop", d.image, d.dir); err != nil {
		return err
	}
	d.mounted = true
	return nil
}

// cutPower drops everything on the disk that was not synced, as a power cut does: ext4 stops without
// writing its journal or its dirty pages, and then recovers from what has reached the device. No process
// may be using the disk.
func (d *disk) cutPower() error {
	if !d.mounted {
		return nil
	}
	if err := shutdown(d.dir); err != nil {
		return fmt.Errorf("cut the power of %s: %w", d.dir, err)
	}
	if err := d.close(); err != nil {
		return err
	}
	return d.mount()
}

// sync makes the harness's own changes to the disk durable, so that a power cut does not undo a part of
// them.
func (d *disk) sync() error {
	if !d.mounted {
		return nil
	}
	return run("sync", "-f", d.dir)
}

// close unmounts the disk. The disk may be busy for a moment: a child process that is just starting
// holds copies of this program's open files until it calls exec.
func (d *disk) close() error {
	if !d.mounted {
		return nil
	}
	err := harness.Poll(context.Background(), 10*time.Second, func() error { return run("umount", d.dir) })
	d.mounted = err != nil
	return err
}

func run(name string, args ...string) error {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %v: %w: %s", name, args, err, out)
	}
	return nil
}
