package diskstate_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/test/fulltest"
	sm "github.com/connectraft/connect/statemachine"
)

// openForDirectIO returns a state whose last commit is in meta page 1.
func openForDirectIO(t *testing.T) hosted {
	fulltest.Only(t)
	m := openHosted(t, t.TempDir(), 200, 900)
	check(t, m.write(func(s *texts) {
		s.A.Set(0, "first entry")
		s.A.Set(150, string(make([]byte, 9000))+"large entry")
		s.B.Set(0, "inline entry")
	}))
	check(t, m.Commit([]sm.Record{{Key: []byte("large record"), Value: make([]byte, 3000)}}))
	m.reopen(t)
	file, err := os.OpenFile(m.path, os.O_RDONLY|syscall.O_DIRECT, 0)
	if err != nil {
		t.Skipf("the file system has no direct I/O: %v", err)
	}
	check(t, file.Close())
	return m
}

// setDisk changes what the scrub reads. The mapping keeps the old file, like a page cache in front of a faulty disk.
func (m hosted) setDisk(t *testing.T, content []byte) {
	check(t, os.Remove(m.path))
	check(t, os.WriteFile(m.path, content, 0o600))
}

func TestScrubFindsCorruptionBehindThePageCache(t *testing.T) {
	const freelistIDAt = boltfile.PageBytes + 48
	for _, place := range []string{"first entry", "large entry", "inline entry", "large record", "meta page", "freelist", "flags"} {
		m := openForDirectIO(t)
		content := m.usedBytes(t)
		switch place {
		case "meta page":
			content[freelistIDAt]++
		case "freelist":
			content[binary.NativeEndian.Uint64(content[freelistIDAt:])*boltfile.PageBytes+16]++
		case "flags":
			content[bytes.Index(content, []byte("first entry"))&-boltfile.PageBytes+16] ^= 0x10
		default:
			content[bytes.Index(content, []byte(place))]++
		}
		m.setDisk(t, content)
		wantCorrupt(t, place, m.finishScrub())
	}
}

func TestScrubRetriesReadErrors(t *testing.T) {
	m := openForDirectIO(t)
	content := m.usedBytes(t)
	for range 10 {
		_, _, err := m.Scrub(10_000)
		check(t, err)
		m.setDisk(t, nil)
		if err := m.finishScrub(); err == nil || errors.Is(err, sm.ErrCorrupt) {
			t.Fatalf("got %v, want a read error", err)
		}
		m.setDisk(t, content)
	}
	check(t, m.finishScrub())

	m.setDisk(t, nil)
	for range 10 {
		_ = m.finishScrub()
	}
	wantCorrupt(t, "persistent errors", m.read(func(*texts) {}))
}

func TestScrubReadsCachedPagesFromTheDevice(t *testing.T) {
	m := openForDirectIO(t)
	var fileSystem syscall.Statfs_t
	check(t, syscall.Statfs(m.dir, &fileSystem))
	const ext4 = 0xef53
	if _, err := os.Stat("/proc/self/io"); err != nil || fileSystem.Type != ext4 {
		t.Skip("the kernel may not count the reads of this file system")
	}
	var before, after syscall.Rusage
	check(t, syscall.Getrusage(syscall.RUSAGE_SELF, &before))
	check(t, m.finishScrub())
	check(t, syscall.Getrusage(syscall.RUSAGE_SELF, &after))
	if got := (after.Inblock - before.Inblock) * 512; got < 200*900 {
		t.Errorf("Scrub read %d bytes from the device, want at least 180000", got)
	}
}

func TestScrubCountsItsDiskReads(t *testing.T) {
	m := openForDirectIO(t)
	check(t, m.finishScrub())
	if got, leaves := m.ScrubReads.Load(), int64(200*900/boltfile.PageBytes); got < leaves {
		t.Errorf("ScrubReads = %d, want at least %d", got, leaves)
	}
}
