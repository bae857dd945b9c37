package diskstate_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/diskstate"
	sm "github.com/connectraft/connect/statemachine"
)

// compact runs a compaction to completion. It calls afterStep after each step, including the last one.
func (m hosted) compact(afterStep func()) error {
	c := must(m.StartCompaction())
	defer c.Cancel()
	for {
		isComplete, err := c.Step()
		if err != nil {
			return err
		}
		afterStep()
		if !isComplete {
			continue
		}
		if isInstalled, err := m.Install(c); isInstalled || err != nil {
			return err
		}
	}
}

func TestCompactionUnderWritesAndCrashes(t *testing.T) {
	const keys = 3500
	m, random := openHosted(t, t.TempDir(), keys, 1000), rand.New(rand.NewPCG(1, 1))
	var want []byte
	check(t, m.compact(func() {
		check(t, m.write(func(s *texts) {
			s.B = sm.Map[int, string]{} // drops a table
			for range 100 {
				s.A.Delete(random.IntN(keys))
				s.A.Set(random.IntN(2*keys), strings.Repeat("w", random.IntN(2000)))
				s.B.Set(random.IntN(keys), "b")
			}
		}))
		check(t, m.Commit([]sm.Record{{Key: []byte("at"), Value: []byte{1}}}))
		want = written(t, m.Snapshot)

		crashed := t.TempDir()
		check(t, os.CopyFS(crashed, os.DirFS(m.dir)))
		restarted := openScripted[texts](t, crashed, diskstate.Options{})
		if !bytes.Equal(written(t, restarted.Freeze()), want) || len(must(os.ReadDir(crashed))) != 1 {
			t.Fatal("a crash has changed the state, or left the compaction's temporary file")
		}
	}))
	check(t, m.Commit(nil))
	m.reopen(t)
	if !bytes.Equal(written(t, m.Freeze()), want) {
		t.Fatal("the compaction has changed the state")
	}
}

func TestCompactionFindsSparsePages(t *testing.T) {
	const keys, size = 9000, 300
	m := openHosted(t, t.TempDir(), keys, size)
	check(t, m.write(func(s *texts) { s.A.DeleteFunc(func(key int, _ string) bool { return key%3 != 0 }) }))
	check(t, m.Commit(nil))
	const data = keys / 3 * size
	if u := must(m.Usage()); u.Live < data*3/4 || u.Live > data*3/2 {
		t.Errorf("Usage() = %+v, want Live near %d", u, data)
	}
	check(t, m.compact(func() {}))
	check(t, m.write(func(s *texts) { fill(&s.B, 100, size) }))
	check(t, m.Commit(nil))
	if got := must(os.Stat(m.path)).Size(); got > 2*data {
		t.Errorf("file size = %d, want at most twice the %d bytes of data", got, data)
	}
}

// An outdated entry has a valid checksum, so only the digest reveals it.
func TestCompactionDetectsALostWrite(t *testing.T) {
	m := openHosted(t, t.TempDir(), 100, 1000)
	stored := func(text string) []byte {
		check(t, m.write(func(s *texts) { s.A.Set(50, text) }))
		check(t, m.Commit(nil))
		file := must(os.ReadFile(m.path))
		at := bytes.Index(file, []byte(text))
		return file[at-12 : at+len(text)] // includes the checksum
	}
	older, newer := stored("older"), stored("newer")
	check(t, m.Close())
	corrupt := bytes.ReplaceAll(must(os.ReadFile(m.path)), newer, older)
	check(t, os.WriteFile(m.path, corrupt, 0o600))
	must(m.Open(m.dir))
	err := m.compact(func() {})
	wantError(t, err, "digest")
	if !errors.Is(err, sm.ErrCorrupt) || !bytes.Equal(must(os.ReadFile(m.path)), corrupt) {
		t.Fatalf("got %v, want ErrCorrupt and an unchanged file", err)
	}
}

func TestRestoreCancelsCompaction(t *testing.T) {
	m := openHosted(t, t.TempDir(), 100, 1000)
	snapshot := written(t, m.Snapshot)
	wantError(t, m.compact(func() { check(t, m.Restore(bytes.NewReader(snapshot))) }), "canceled")
	if files := must(os.ReadDir(m.dir)); len(files) != 1 {
		t.Errorf("files = %v, want only the state file", files)
	}
}

func TestCompactionIsNotInstalledDuringReadCommit(t *testing.T) {
	m := openHosted(t, t.TempDir(), 100, 1000)
	c := must(m.StartCompaction())
	defer c.Cancel()
	must(c.Step())
	check(t, m.ReadCommit(func(*diskstate.Commit) error {
		if must(m.Install(c)) {
			t.Error("Install = true during ReadCommit, want false")
		}
		return nil
	}))
	if !must(m.Install(c)) {
		t.Error("Install = false after ReadCommit, want true")
	}
}
