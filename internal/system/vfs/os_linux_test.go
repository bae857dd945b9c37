package vfs_test

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// /proc answers EINVAL when a directory is synced, as squashfs and shared folders of virtual machines do.
func TestADirectoryThatCannotBeSynced(t *testing.T) {
	fulltest.Only(t)
	if d, err := os.Open("/proc"); err != nil {
		t.Skip(err)
	} else if err := errors.Join(d.Sync(), d.Close()); !errors.Is(err, unix.EINVAL) {
		t.Skipf("/proc can be synced: %v", err)
	}
	must(t, vfs.OS{}.SyncDir("/proc"))
	must(t, vfs.OS{}.MkdirAll("/proc/self"))
}

// Room that was reserved on btrfs can be written when the disk is full.
func TestReservedRoomOfAFullBtrfs(t *testing.T) {
	proctest.Long(t)
	dir := mountBtrfs(t)
	f := open(t, vfs.OS{}, filepath.Join(dir, "reserved"), create)
	defer f.Close()
	block := make([]byte, 1<<20)
	must(t, f.Preallocate(1<<20))
	for at := int64(0); at < 1<<20; at += int64(len(block)) { // as the log prepares its segments
		write(t, f, string(block), at)
	}
	must(t, f.Sync())
	fill(t, filepath.Join(dir, "rest"), block)
	for at := range int64(1 << 20 / 4096) {
		if _, err := f.WriteAt([]byte("an entry"), at*4096); err != nil {
			t.Fatalf("block %d: %v", at, err)
		}
		if err := f.SyncData(); at%64 == 0 && err != nil {
			t.Fatalf("sync of block %d: %v", at, err)
		}
	}
}

// fill writes blocks until the disk has no room, and then smaller ones.
func fill(t *testing.T, name string, block []byte) {
	t.Helper()
	f, err := os.Create(name)
	must(t, err)
	defer f.Close()
	for len(block) >= 4096 {
		_, err := f.Write(block)
		if err == nil {
			err = f.Sync()
		}
		if errors.Is(err, unix.ENOSPC) {
			block = block[:len(block)/2]
		} else if err != nil && !errors.Is(err, io.ErrShortWrite) {
			t.Fatal(err)
		}
	}
}

// mountBtrfs mounts a small btrfs of its own for the time of the test.
func mountBtrfs(t *testing.T) (dir string) {
	t.Helper()
	if _, err := exec.LookPath("mkfs.btrfs"); err != nil {
		t.Skip("not installed: mkfs.btrfs")
	}

	image := filepath.Join(t.TempDir(), "image")
	must(t, os.WriteFile(image, nil, 0o600))
	must(t, os.Truncate(image, 128<<20))
	if out, err := exec.Command("mkfs.btrfs", "--quiet", "--mixed", image).CombinedOutput(); err != nil {
		t.Fatalf("mkfs.btrfs: %v: %s", err, out)
	}
	dir = t.TempDir()
	if out, err := exec.Command("mount", "-o", "loop", image, dir).CombinedOutput(); err != nil {
		t.Skipf("requires root, and a kernel with btrfs: %v: %s", err, out)
	}
	t.Cleanup(func() { must(t, exec.Command("umount", dir).Run()) })
	return dir
}

// Left alone, the kernel keeps new bytes in memory for many seconds.
func TestStartWriting(t *testing.T) {
	name := filepath.Join(diskDir(t), "file")
	f := open(t, vfs.OS{}, name, create)
	defer f.Close()
	write(t, f, "some bytes", 0)
	must(t, f.SyncData())
	if n := unsentPages(t, name); n != 0 {
		t.Fatalf("%d pages are dirty after a sync", n)
	}
	write(t, f, "other ones", 0)
	if n := unsentPages(t, name); n != 1 {
		t.Fatalf("%d pages are dirty after a write", n)
	}
	vfs.StartWriting(f)
	if n := unsentPages(t, name); n != 0 {
		t.Errorf("%d pages are dirty still", n)
	}
}

// diskDir returns a directory on ext4 or XFS, for a test that observes the kernel. On tmpfs and overlayfs, cachestat counts no dirty pages.
func diskDir(t *testing.T) string {
	t.Helper()
	fulltest.Only(t)

	dir := t.TempDir()
	var system unix.Statfs_t
	must(t, unix.Statfs(dir, &system))
	if system.Type != unix.EXT4_SUPER_MAGIC && system.Type != unix.XFS_SUPER_MAGIC {
		t.Skip("requires ext4 or XFS")
	}
	return dir
}

// unsentPages counts the pages of a file that the kernel has not begun to write.
func unsentPages(t *testing.T, name string) uint64 {
	t.Helper()
	f, err := os.Open(name)
	must(t, err)
	defer f.Close()
	var pages unix.Cachestat_t
	if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &pages, 0); err != nil {
		t.Skipf("the kernel does not count pages: %v", err) // before Linux 6.5
	}
	return pages.Dirty
}
