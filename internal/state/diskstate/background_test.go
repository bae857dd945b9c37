package diskstate_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/test/heaptest"
	sm "github.com/connectraft/connect/statemachine"
)

func record(key, value string) sm.Record { return sm.Record{Key: []byte(key), Value: []byte(value)} }

func TestNextCommitIncludesAFailedBackgroundCommit(t *testing.T) {
	m := openHosted(t, t.TempDir(), 100, 900)
	check(t, m.write(func(s *texts) { s.A = sm.Map[int, string]{}; fill(&s.B, 200, 900) }))
	size := m.UncommittedBytes()
	must(m.StartCommit([]sm.Record{record("a", "1"), record("b", "1")}))
	m.DenyGrowth()
	check(t, m.write(func(s *texts) { s.B.Delete(1); s.B.Set(2, "later") }))
	want := written(t, m.Snapshot)
	if must(m.FinishCommit()) || m.UncommittedBytes() < size-2000 {
		t.Fatalf("UncommittedBytes() = %d, want about %d and FinishCommit() = false", m.UncommittedBytes(), size)
	}
	check(t, errors.Join(m.Commit([]sm.Record{record("b", "2")}), m.Close()))
	if got := fmt.Sprintf("%s", must(m.Open(m.dir))); got != "[{a 1} {b 2}]" || !bytes.Equal(written(t, m.Snapshot), want) {
		t.Errorf("wrong state or records after reopening; records = %s", got)
	}
}

func TestBackgroundCommitRemapsDuringReads(t *testing.T) {
	m := openHosted(t, t.TempDir(), 10, 900)
	check(t, m.ShrinkMapping())
	check(t, m.write(func(s *texts) { fill(&s.B, 2000, 900) }))
	write := must(m.StartCommit(nil))
	read := func(s *texts) {
		if len(s.A.At(5)) != 900 || len(s.B.At(5)) != 900 {
			t.Error("an entry is missing")
		}
	}
	go write()
	for range 1000 {
		check(t, m.read(read))
	}
	write() // blocks forever if a read transaction is still open
	check(t, m.read(read))
	if !must(m.FinishCommit()) || m.UncommittedBytes() != 0 {
		t.Errorf("UncommittedBytes() = %d, want 0 and FinishCommit() = true", m.UncommittedBytes())
	}
}

func TestNoBackgroundCommitWithLittleSpace(t *testing.T) {
	m := openHosted(t, t.TempDir(), 10, 900)
	if m.setFreeSpace(1 << 20); must(m.StartCommit(nil)) != nil {
		t.Error("a background commit started despite low disk space")
	}
}

func TestBackgroundCommitFindsCorruption(t *testing.T) {
	m := openHosted(t, t.TempDir(), 1, 5000)
	check(t, m.write(func(s *texts) { s.A.Set(0, "new") }))
	write := must(m.StartCommit(nil))
	file := must(os.OpenFile(m.path, os.O_WRONLY, 0))
	must(file.WriteAt([]byte("w"), int64(bytes.Index(must(os.ReadFile(m.path)), []byte("vvvvvvvv")))))
	check(t, file.Close())
	write()
	readErr := m.read(func(*texts) {})
	if isDurable, err := m.FinishCommit(); isDurable || !errors.Is(err, sm.ErrCorrupt) || !errors.Is(readErr, sm.ErrCorrupt) {
		t.Errorf("FinishCommit() = %v, %v, read error = %v; want false and ErrCorrupt from both", isDurable, err, readErr)
	}
}

func TestCommittedChangesAreGarbage(t *testing.T) {
	const count, size = 2000, 2000
	m := openHosted(t, t.TempDir(), 10, 900)
	heaptest.AtMost(t, count*size/4, func() any {
		check(t, m.write(func(s *texts) { fill(&s.B, count, size) }))
		must(m.StartCommit(nil))
		check(t, m.write(func(s *texts) { fill(&s.B, count, 1) }))
		if !must(m.FinishCommit()) {
			t.Error("the background commit is not durable")
		}
		return m
	})
}

// BenchmarkBackgroundCommits measures a write to a random key, with its share of a background commit.
func BenchmarkBackgroundCommits(b *testing.B) {
	for _, size := range []int{128, 4 << 10} {
		b.Run(fmt.Sprintf("value=%d", size), func(b *testing.B) { benchmarkBackgroundCommits(b, size) })
	}
}

func benchmarkBackgroundCommits(b *testing.B, size int) {
	const keys, writesPerCommit, writesDuringCommit = 10_000, 5000, 500
	m := openScripted[texts](b, b.TempDir(), diskstate.Options{NoSync: true})
	check(b, m.write(func(s *texts) { fill(&s.A, keys, size) }))
	check(b, m.Commit(nil))

	random, value := rand.New(rand.NewPCG(1, 2)), strings.Repeat("w", size)
	set := func(s *texts) { s.A.Set(random.IntN(keys), value) }
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		check(b, m.write(set))
		switch i % writesPerCommit {
		case 0:
			must(m.StartCommit(nil))()
		case writesDuringCommit:
			must(m.FinishCommit())
		}
	}
}
