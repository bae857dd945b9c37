package diskstate_test

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/connectraft/connect/internal/state/diskstate"
)

// marked is an element that shows how often it was encoded.
type marked struct{ text string }

func (m marked) MarshalText() ([]byte, error) { return []byte(m.text + "+"), nil }
func (m *marked) UnmarshalText(b []byte) error {
	m.text = string(b)
	return nil
}

func TestRestoreCopiesEntriesUnchanged(t *testing.T) {
	type element struct {
		Text   string
		Bytes  []byte
		Marked marked
	}
	source := filled(t, 100, element{strings.Repeat("t", 3000), []byte("bytes"), marked{"m"}})
	snapshot := written(t, source.Freeze())
	for _, r := range []io.Reader{bytes.NewReader(snapshot), iotest.OneByteReader(bytes.NewReader(snapshot))} {
		target := openScripted[single[element]](t, t.TempDir(), diskstate.Options{})
		check(t, target.Restore(r))
		check(t, target.Commit(nil))
		if !bytes.HasSuffix(written(t, target.Freeze()), snapshot[len(snapshot)/2:]) { // the first entries pass through memory
			t.Error("the restored entries were re-encoded, want them copied unchanged")
		}
	}
}

func TestRestoreChecksCopiedEntries(t *testing.T) {
	snapshot := update(t, t.TempDir(), func(s *single[int]) {
		for i := range 129 {
			s.M.Set(i, i)
		}
	})
	target := openScripted[single[int8]](t, t.TempDir(), diskstate.Options{})
	wantError(t, target.Restore(iotest.OneByteReader(bytes.NewReader(snapshot))), "cannot decode the snapshot")
}

// Restore must accept the unsorted entries of a Go map, even if they span several transactions.
func TestRestoreOfUnorderedKeys(t *testing.T) {
	const count = 20_000
	type unordered struct{ M map[int]int }
	snapshot := update(t, t.TempDir(), func(s *unordered) {
		s.M = map[int]int{}
		for i := range count {
			s.M[i-count/2] = i << 16
		}
	})
	target := openScripted[single[int]](t, t.TempDir(), diskstate.Options{})
	check(t, target.Restore(iotest.OneByteReader(bytes.NewReader(snapshot))))
	check(t, target.Commit(nil))
	want := inMemory[single[int]]()
	check(t, want.Restore(bytes.NewReader(snapshot)))
	if !bytes.Equal(written(t, target.Freeze()), written(t, want.Snapshot)) { // Freeze verifies the digest
		t.Error("the restored state differs")
	}
}

func BenchmarkRestore(b *testing.B) {
	source := openScripted[texts](b, b.TempDir(), diskstate.Options{})
	check(b, source.write(func(s *texts) { fill(&s.A, 100_000, 1000) }))
	var snapshot bytes.Buffer
	check(b, source.Snapshot(&snapshot))
	b.SetBytes(int64(snapshot.Len()))
	for b.Loop() {
		check(b, source.Restore(bytes.NewReader(snapshot.Bytes())))
	}
}
