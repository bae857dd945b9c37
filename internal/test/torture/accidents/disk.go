package accidents

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// disk is where a machine keeps the data of its node. Where the system lets us mount it, it is an ext4 of
// its own on a file, whose power can be cut: what was not synced is gone then. Elsewhere it is a
// directory, and a power cut takes no more than the process.
type disk struct {
	dir     string // where it is mounted
	image   string // the file that it is on
	mounted bool
}

// data is the data directory of the node.
func (d *disk) data() string { return filepath.Join(d.dir, "data") }

// store makes disks, in memory if it can: the rounds are to wait for the nodes, not for one real disk that
// all of them share.
type store struct {
	dir      string
	inMemory bool
	blank    string // an empty file system to copy; empty if disks cannot be mounted
	why      string // they cannot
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

// newDisk makes an empty one.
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

// cutPower takes everything from the disk that was not synced, as the end of its power does: ext4 stops where it
// stands, without writing its journal or a page that the kernel still has in memory, and recovers
// from what has reached the device. Nothing may use the disk.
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

// sync makes durable what this program has done to the disk, so that a power cut does not take a part of it back.
func (d *disk) sync() error {
	if !d.mounted {
		return nil
	}
	return run("sync", "-f", d.dir)
}

// close unmounts the disk. A process that this program starts just now still has copies of its open files, until it runs
// its own binary; so the disk may be busy for a moment.
func (d *disk) close() error {
	if !d.mounted {
		return nil
	}
	deadline := time.Now().Add(10 * time.Second)
	for {
		err := run("umount", d.dir)
		if err == nil {
			d.mounted = false
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func run(name string, args ...string) error {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %v: %w: %s", name, args, err, out)
	}
	return nil
}
