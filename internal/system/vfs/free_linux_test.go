package vfs_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/connectraft/connect/internal/system/vfs"
)

const largeBytes = 16 << 20

// largeFile is a sparse file, whose size can be read after it was removed.
type largeFile struct {
	t    *testing.T
	path string
	// observer is an O_PATH descriptor, which cannot read the file, and so does not count as a user.
	observer int
}

func newLargeFile(t *testing.T, dir string) *largeFile {
	f := &largeFile{t: t, path: filepath.Join(dir, "large")}
	f.check(errors.Join(os.WriteFile(f.path, nil, 0o600), os.Truncate(f.path, largeBytes)))

	var err error
	f.observer, err = unix.Open(f.path, unix.O_PATH|unix.O_CLOEXEC, 0)
	f.check(err)
	t.Cleanup(func() { _ = unix.Close(f.observer) })
	return f
}

func (f *largeFile) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *largeFile) unlink() error { return os.Remove(f.path) }

func (f *largeFile) open() *os.File {
	opened, err := os.OpenFile(f.path, os.O_RDWR, 0)
	f.check(err)
	f.t.Cleanup(func() { _ = opened.Close() })
	return opened
}

func (f *largeFile) isTruncated() bool { return f.size() != largeBytes }

func (f *largeFile) size() int64 {
	var info unix.Stat_t
	f.check(unix.Fstat(f.observer, &info))
	return info.Size
}

// freeableDir returns a directory whose files are freed in steps.
func freeableDir(t *testing.T) string {
	dir := diskDir(t)
	if space, _ := vfs.SpaceOf(dir); space.Free < 2<<30 {
		t.Skip("requires 2 GiB of free space")
	}
	return dir
}

func TestFreerTruncatesOnlyAFileWithoutUsers(t *testing.T) {
	errNotDurable := errors.New("the directory fsync failed")
	for name, c := range map[string]struct {
		prepare     func(*largeFile, *vfs.Freer)
		unlinkErr   error
		isTruncated bool
	}{
		"unused": {isTruncated: true},
		"open":   {prepare: func(f *largeFile, _ *vfs.Freer) { f.open() }},
		"mapped": {prepare: func(f *largeFile, _ *vfs.Freer) {
			opened := f.open()
			mapping, err := unix.Mmap(int(opened.Fd()), 0, largeBytes, unix.PROT_READ, unix.MAP_SHARED)
			f.check(errors.Join(err, opened.Close()))
			f.t.Cleanup(func() { _ = unix.Munmap(mapping) })
		}},
		"hard link": {prepare: func(f *largeFile, _ *vfs.Freer) { f.check(os.Link(f.path, f.path+".link")) }},
		"target of a symbolic link": {prepare: func(f *largeFile, _ *vfs.Freer) {
			f.check(errors.Join(os.Rename(f.path, f.path+".target"), os.Symlink(f.path+".target", f.path)))
		}},
		"unlink is not durable": {unlinkErr: errNotDurable},
		"after Close":           {prepare: func(_ *largeFile, r *vfs.Freer) { r.Close() }},
	} {
		t.Run(name, func(t *testing.T) {
			dir := freeableDir(t)
			synctest.Test(t, func(t *testing.T) {
				f, freer := newLargeFile(t, dir), vfs.NewFreer()
				defer freer.Close()
				if c.prepare != nil {
					c.prepare(f, freer)
				}

				err := freer.Remove(f.path, func() error { return errors.Join(f.unlink(), c.unlinkErr) })
				synctest.Wait()
				if !errors.Is(err, c.unlinkErr) || f.isTruncated() != c.isTruncated {
					t.Errorf("Remove = %v, truncated = %v; want %v and %v", err, f.isTruncated(), c.unlinkErr, c.isTruncated)
				}
			})
		})
	}
}

// A select may choose an expired pause over the closed channel, so a few steps can still run.
func TestFreeInStepsEndsAtShutdown(t *testing.T) {
	const size = 200 << 20
	f, stop := newLargeFile(t, freeableDir(t)), make(chan struct{})
	opened := f.open()
	f.check(errors.Join(opened.Truncate(size), f.unlink()))
	close(stop)

	vfs.FreeInSteps(opened, stop)
	if err := opened.Close(); f.size() < size/2 || !errors.Is(err, os.ErrClosed) {
		t.Errorf("size = %d of %d, another Close = %v; want a file that was closed early", f.size(), size, err)
	}
}

// The file is sparse, and as large as the free space.
func TestFreeInStepsDoesNotDelaySpaceThatIsNeeded(t *testing.T) {
	dir := freeableDir(t)
	f := newLargeFile(t, dir)
	opened := f.open()
	space, _ := vfs.SpaceOf(dir)
	if err := errors.Join(opened.Truncate(space.Free), f.unlink()); err != nil {
		t.Skip("cannot create a sparse file of that size:", err)
	}

	vfs.FreeInSteps(opened, nil)
	if f.size() != space.Free {
		t.Errorf("the file was truncated from %d to %d bytes, want it closed at once", space.Free, f.size())
	}
}

// The files are sparse, and so large that other users of the disk do not affect the result. There is space to queue only one.
func TestQueuedFilesCountAsFreeSpaceAndAreBounded(t *testing.T) {
	dir := freeableDir(t)
	before, _ := vfs.SpaceOf(dir)
	size := (before.Free - 1<<30) / 6
	wantQueued := func(count int64) {
		t.Helper()
		space, _ := vfs.SpaceOf(dir)
		if got := (space.Free - before.Free + size/2) / size; got != count {
			t.Errorf("the free space includes %d files, want %d", got, count)
		}
	}

	freer := vfs.NewFreer()
	resume := freer.Suspend()
	for range 2 {
		f := newLargeFile(t, dir)
		f.check(errors.Join(os.Truncate(f.path, size), freer.Remove(f.path, f.unlink)))
		wantQueued(1)
	}

	resume()
	freer.Close()
	wantQueued(0)
}

func TestFreerHoldsABoundedNumberOfDescriptors(t *testing.T) {
	dir := freeableDir(t)
	freer := vfs.NewFreer()
	defer freer.Close()
	defer freer.Suspend()()

	for range 2 * vfs.QueuedFilesMax {
		f := &largeFile{t: t, path: filepath.Join(dir, "large")}
		f.check(errors.Join(os.WriteFile(f.path, nil, 0o600), os.Truncate(f.path, 3<<20)))
		f.check(freer.Remove(f.path, f.unlink))
	}

	held := 0
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, descriptor := range descriptors {
		if target, _ := os.Readlink(descriptor); filepath.Base(target) == "large (deleted)" {
			held++
		}
	}
	if held != vfs.QueuedFilesMax {
		t.Errorf("%d removed files are open, want %d", held, vfs.QueuedFilesMax)
	}
}

// sendfile and splice queue references to cached pages, which outlive the sender's descriptor and its lease. Truncating within such a
// page or large folio would zero the rest of it.
func TestFreeInStepsKeepsQueuedPagesIntact(t *testing.T) {
	const size, queuedBytes = 8<<20 + 1000, 3 << 20
	f, content := newLargeFile(t, freeableDir(t)), bytes.Repeat([]byte{0xff}, size)
	f.check(os.WriteFile(f.path, content, 0o600))
	queue := f.spliceRange(size-queuedBytes, size)

	opened := f.open()
	f.check(f.unlink())
	vfs.FreeInSteps(opened, nil)
	if f.size() > size-queuedBytes {
		t.Fatalf("the file was only truncated to %d bytes, want at most %d", f.size(), size-queuedBytes)
	}

	received, err := io.ReadAll(queue)
	f.check(err)
	if !bytes.Equal(received, content[size-queuedBytes:]) {
		t.Errorf("received %d bytes with %d zeros, want %d without any", len(received), bytes.Count(received, []byte{0}), queuedBytes)
	}
}

// spliceRange queues a range of the file in pipes, and closes its descriptor. The pipes stand for the send queue of a socket, whose
// capacity depends on the machine.
func (f *largeFile) spliceRange(offset, end int64) io.Reader {
	source := f.open()
	var pipes []io.Reader
	for offset < end {
		r, w, err := os.Pipe()
		f.check(err)
		f.t.Cleanup(func() { _ = r.Close() })

		_, err = unix.Splice(int(source.Fd()), &offset, int(w.Fd()), nil, int(end-offset), unix.SPLICE_F_NONBLOCK)
		f.check(errors.Join(err, w.Close()))
		pipes = append(pipes, r)
	}

	f.check(source.Close())
	return io.MultiReader(pipes...)
}
