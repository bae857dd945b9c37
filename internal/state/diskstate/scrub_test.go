package diskstate_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/diskstate"
	sm "github.com/connectraft/connect/statemachine"
)

// openRelease05 opens a file that release 0.5 has written with the entries of corruptedFile.
func openRelease05(t *testing.T) hosted {
	m := newHosted(t, t.TempDir(), &host{free: ample})
	check(t, m.Close())
	m.dir = t.TempDir()
	m.path = filepath.Join(m.dir, boltfile.MapsFile)
	compressed := must(os.ReadFile("testdata/release-0.5.db.gz"))
	check(t, os.WriteFile(m.path, must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(compressed))))), 0o600))
	m.SetHost(m.host)
	must(m.Open(m.dir))
	return m
}

// wantFormat checks the file's format version, which must be 1 for release 0.5 to open it. Digests must be stored, and reported to the
// host, only in later formats.
func (m hosted) wantFormat(t *testing.T, want byte) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "copy")
	check(t, os.WriteFile(path, m.usedBytes(t), 0o600))
	check(t, boltfile.View(path, func(tx *bbolt.Tx) error {
		got, hasBucket := tx.Bucket([]byte("root")).Get([]byte("root"))[4], tx.Bucket([]byte("digests")) != nil
		if got != want || hasBucket != (want > 1) {
			return fmt.Errorf("format %d, want %d; digests stored: %t", got, want, hasBucket)
		}
		return nil
	}))
}

// usedBytes returns the first MiB of the file, which omits most of the preallocated space.
func (m hosted) usedBytes(t *testing.T) []byte {
	file := must(os.Open(m.path))
	defer func() { check(t, file.Close()) }()
	return must(io.ReadAll(io.LimitReader(file, 1<<20)))
}

func (m hosted) finishScrub() error {
	_, _, err := m.Scrub(math.MaxInt)
	return err
}

// scrubUnderWrites completes a scrub pass, with a commit after each small step.
func (m hosted) scrubUnderWrites(t *testing.T, random *rand.Rand) {
	t.Helper()
	for {
		size, isComplete, err := m.Scrub(4000)
		if check(t, err); size > 5000 {
			t.Fatalf("Scrub(4000) read %d bytes, want at most 5000", size)
		}
		if isComplete {
			return
		}
		check(t, m.write(func(s *texts) {
			if random.IntN(10) == 0 {
				s.B = sm.Map[int, string]{}
			}
			for range 10 {
				s.A.Set(random.IntN(1100), fmt.Sprint(random.Int())+padding)
				s.A.Delete(random.IntN(1100))
				s.B.Set(random.IntN(100), padding)
			}
		}))
		check(t, m.Commit(nil))
	}
}

func TestMigrationVerifiesFirst(t *testing.T) {
	m, random := openRelease05(t), rand.New(rand.NewPCG(76, 3))
	m.scrubUnderWrites(t, random)
	m.wantFormat(t, 1)
	check(t, m.Commit(nil))
	m.wantFormat(t, 3)

	m.reopen(t)
	m.scrubUnderWrites(t, random)
	if !bytes.Equal(written(t, m.Freeze()), written(t, m.Snapshot)) {
		t.Error("the snapshots differ")
	}
}

func TestIncompleteFileIsNotMigrated(t *testing.T) {
	m := openRelease05(t)
	check(t, m.Close())
	db := must(bbolt.Open(m.path, 0o600, &bbolt.Options{NoSync: true}))
	check(t, db.Update(func(tx *bbolt.Tx) error {
		name, _ := tx.Cursor().Seek([]byte("map"))
		return tx.Bucket(name).Delete([]byte(backing.SortKey(900)))
	}))
	check(t, db.Close())
	must(m.Open(m.dir))
	wantCorrupt(t, "scrub", m.finishScrub())
	wantCorrupt(t, "commit", m.Commit(nil))
	m.wantFormat(t, 1)
}

// loseWrite commits a new value for the key 900, and then restores the previous contents of its leaf.
func (m hosted) loseWrite(t *testing.T) {
	check(t, m.write(func(s *texts) { s.A.Set(900, "VALUE0900"+padding) }))
	check(t, m.Commit(nil))
	const idBytes = 8
	contents, file := m.usedBytes(t), must(os.OpenFile(m.path, os.O_WRONLY, 0))
	leaf := func(text string) int { return bytes.Index(contents, []byte(text))&-boltfile.PageBytes + idBytes }
	must(file.WriteAt(contents[leaf("value0900"):][:boltfile.PageBytes-idBytes], int64(leaf("VALUE0900"))))
	check(t, file.Close())
}

func TestLostWriteIsDetectedAfterItWasOverwritten(t *testing.T) {
	backup := func(c *diskstate.Commit) error { return c.Snapshot(io.Discard) }
	for name, detect := range map[string]func(hosted) error{
		"scrub":             hosted.finishScrub,
		"snapshot":          func(m hosted) error { return m.Freeze()(io.Discard) },
		"blocking snapshot": func(m hosted) error { return m.Snapshot(io.Discard) },
		"backup":            func(m hosted) error { return m.ReadCommit(backup) },
		"offline backup": func(m hosted) error {
			check(t, m.Close())
			return diskstate.ReadCommit(m.dir, backup)
		},
		"dropping the table": func(m hosted) error {
			check(t, m.write(func(s *texts) { s.A = sm.Map[int, string]{} }))
			return m.Commit(nil)
		},
	} {
		m := openRelease05(t)
		check(t, m.finishScrub())
		m.loseWrite(t)
		check(t, m.write(func(s *texts) { s.A.Set(900, s.A.At(900)+"!") }))
		check(t, m.Commit(nil))
		err := detect(m)
		wantCorrupt(t, name, err)
		wantError(t, err, "digest")
	}
}

func TestLostWriteIsReportedAfterRestart(t *testing.T) {
	m := openRelease05(t)
	check(t, m.finishScrub())
	m.loseWrite(t)
	wantCorrupt(t, "scrub", m.finishScrub())
	check(t, m.Close())
	_, err := m.Open(m.dir)
	wantCorrupt(t, "open", err)
}

func TestReadDuringACommitDetectsACorruptMetaPage(t *testing.T) {
	m := openHosted(t, t.TempDir(), 10, 1)
	check(t, m.write(func(s *texts) { s.A.Set(1, "new") }))
	check(t, m.Commit(nil)) // transaction 3, whose meta page is page 1
	must(m.StartCommit(nil))
	file := must(os.OpenFile(m.path, os.O_WRONLY, 0))
	must(file.WriteAt([]byte("corrupt"), boltfile.PageBytes+32))
	check(t, file.Close())
	wantCorrupt(t, "lookup", m.read(func(s *texts) { s.A.At(1) }))
}

func TestFileWithoutMetaPagesCanBeClosed(t *testing.T) {
	for _, size := range []int{0, 2 * boltfile.PageBytes} {
		m := openHosted(t, t.TempDir(), 10, 1)
		check(t, os.WriteFile(m.path, make([]byte, size), 0o600))
		wantCorrupt(t, "scrub", m.finishScrub())
		check(t, m.Close())
	}
}
