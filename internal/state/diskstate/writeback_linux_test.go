package diskstate_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/test/fulltest"
	sm "github.com/connectraft/connect/statemachine"
)

// These tests count the pages that wait for the disk, instead of timing the fsyncs that would queue behind them.
const unwrittenBytesMax = 8 << 20

// unwrittenBytes returns how much of a file is dirty or being written.
func unwrittenBytes(t *testing.T, path string) int {
	file := must(os.Open(path))
	defer file.Close()

	var pages unix.Cachestat_t
	if err := unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{}, &pages, 0); err != nil {
		t.Errorf("cachestat %s: %v", path, err)
	}
	return int(pages.Dirty+pages.Writeback) * os.Getpagesize()
}

// countableDir returns a directory in which unwrittenBytes works.
func countableDir(t *testing.T) string {
	fulltest.Only(t)
	dir := must(filepath.EvalSymlinks(t.TempDir())) // as /proc shows it
	file := must(os.Create(filepath.Join(t.TempDir(), "probe")))
	defer file.Close()

	var system unix.Statfs_t
	check(t, unix.Statfs(dir, &system))
	isOnDisk := system.Type == unix.EXT4_SUPER_MAGIC || system.Type == unix.XFS_SUPER_MAGIC
	if !isOnDisk || unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{}, new(unix.Cachestat_t), 0) != nil {
		t.Skip("requires Linux 6.5, and ext4 or XFS")
	}
	return dir
}

func TestCommitReachesTheDiskInWindows(t *testing.T) {
	dir := countableDir(t)
	m := must(diskstate.New(inMemory[texts](), diskstate.Options{}))
	must(m.Open(dir))
	defer m.Close()
	var records []sm.Record
	for i := range 3000 {
		records = append(records, record(strconv.Itoa(i), strings.Repeat("x", 10_000)))
	}

	committed, peak := make(chan error, 1), 0
	go func() { committed <- m.Commit(records) }()
	for len(committed) == 0 {
		peak = max(peak, unwrittenBytes(t, filepath.Join(dir, "maps.db")))
	}
	if err := <-committed; err != nil || peak > unwrittenBytesMax {
		t.Errorf("Commit = %v with up to %d unwritten bytes, want at most %d", err, peak, unwrittenBytesMax)
	}
}

func TestSpoolReachesTheDiskInSteps(t *testing.T) {
	dir := countableDir(t)
	synctest.Test(t, func(t *testing.T) {
		m := openHosted(t, dir, 2500, 10_000)
		grow := func() {
			for range 6 {
				check(t, m.write(func(s *texts) { s.A.Set(0, strings.Repeat("x", 2<<20)) }))
				check(t, m.Commit(nil))
			}
		}

		var size, unwritten int
		inspectSpool := func() {
			synctest.Wait() // until the spool is complete
			for _, descriptor := range must(filepath.Glob("/proc/self/fd/*")) {
				if target, _ := os.Readlink(descriptor); strings.HasPrefix(target, filepath.Join(dir, "spool")) {
					size, unwritten = int(must(os.Stat(descriptor)).Size()), unwrittenBytes(t, descriptor)
				}
			}
		}

		must(m.send(grow, inspectSpool))
		if size < 2*unwrittenBytesMax || unwritten > unwrittenBytesMax {
			t.Errorf("%d of the spool's %d bytes are unwritten, want at most %d of a large spool", unwritten, size, unwrittenBytesMax)
		}
	})
}
