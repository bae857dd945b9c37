package diskstate_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"math"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/diskstate"
)

// release06 holds golden files that commit 8c8170e7 has written, without their preallocated ends. Never regenerate them. They were
// copied between the transactions of the two commits below, each of which also stores its Title in the record "at".
const release06 = "testdata/release-0.6/"

func firstGoldenCommit(s *texts) {
	s.Title = "first"
	fill(&s.A, 120, 900)
}

func secondGoldenCommit(s *texts) {
	s.Title = "second"
	for key := 0; key < 120; key += 4 {
		s.A.Delete(key)
	}
	s.A.Set(1, "changed")
	s.B.Set(7, "added")
}

// unpackRelease06 returns a state directory with a golden file.
func unpackRelease06(t *testing.T, name string) string {
	dir, compressed := t.TempDir(), must(os.ReadFile(release06+name+".db.gz"))
	content := must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(compressed)))))
	check(t, os.WriteFile(filepath.Join(dir, boltfile.MapsFile), content, 0o600))
	return dir
}

func TestRelease06Files(t *testing.T) {
	for _, test := range []struct {
		name            string
		format          byte
		bucket          string
		hasSecondCommit bool
	}{
		{"format-2", 2, "journal", true},
		{"format-3", 3, "digests", false},
		{"format-4", 4, "journal", true},
		// Keys 0 and 4 have deleteMark, and the other deleted keys have atomicMark.
		{"uncommitted-marks", 3, "digests", false},
		{"committed-marks", 3, "deleted", true},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := unpackRelease06(t, test.name)
			check(t, boltfile.View(filepath.Join(dir, boltfile.MapsFile), func(tx *bbolt.Tx) error {
				if format := tx.Bucket([]byte("root")).Get([]byte("root"))[4]; format != test.format || tx.Bucket([]byte(test.bucket)) == nil {
					t.Errorf("the file has format %d, want %d with the bucket %q", format, test.format, test.bucket)
				}
				return nil
			}))
			memory := inMemory[texts]()
			model := memory.(backing.Machine).State().(*texts)
			firstGoldenCommit(model)
			if test.hasSecondCommit {
				secondGoldenCommit(model)
			}

			for _, stage := range []string{"as released", "after another commit"} {
				m := must(diskstate.New(inMemory[texts](), diskstate.Options{NoSync: true}))
				m.SetHost(&host{free: ample})
				boltfile.MarkSuspect(dir) // Open then verifies all pages
				records, err := m.Open(dir)
				check(t, err)
				if len(records) != 1 || string(records[0].Value) != model.Title {
					t.Errorf("%s: records = %q, want %q", stage, records, model.Title)
				}
				if !bytes.Equal(written(t, m.Snapshot), written(t, memory.Snapshot)) {
					t.Errorf("%s: the state differs from the %s commit", stage, model.Title)
				}
				_, _, err = m.Scrub(math.MaxInt)
				check(t, err)
				check(t, m.Commit(nil))
				check(t, m.Close())
			}
		})
	}
}

// Open must honor a corruption marker of release 0.6. In a file without digests, the marker is the only evidence of a lost write.
func TestRelease06CorruptionMarker(t *testing.T) {
	dir := unpackRelease06(t, "format-2")
	check(t, os.WriteFile(filepath.Join(dir, "doubted"), must(os.ReadFile(release06+"doubted")), 0o600))
	wantCorrupt(t, "open", openError[texts](dir, diskstate.Options{}))
}
