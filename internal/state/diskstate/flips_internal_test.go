package diskstate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/statemachine"
)

// These tests use a store instead of a Machine, whose first error would hide the results of all further reads.

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// modelKeys holds the possible keys of four tables: one with three levels, two with equal keys, and one that is stored inline.
var modelKeys = [][]string{numberedKeys(70, 500), numberedKeys(100, 3), numberedKeys(100, 3), numberedKeys(4, 3)}

func numberedKeys(count, size int) (keys []string) {
	for i := range count {
		keys = append(keys, fmt.Sprintf("s%03d%s", i, strings.Repeat("k", size)))
	}
	return keys
}

// modeled is a store together with the expected contents of its tables.
type modeled struct {
	*store
	want []map[string]string
}

// newModeled returns a store whose free pages hold earlier versions of its entries.
func newModeled(t *testing.T, random *rand.Rand) *modeled {
	s, err := openStore(t.TempDir(), noHost{}, true)
	noError(t, err)
	t.Cleanup(func() { noError(t, s.close()) })
	m := &modeled{store: s}
	for range modelKeys {
		s.tables, m.want = append(s.tables, s.newTable()), append(m.want, map[string]string{})
	}
	for _, writes := range []int{800, 100, 30, 10} {
		noError(t, m.writeRandomly(random, writes, 0.2))
	}
	return m
}

// writeRandomly commits writes, of which about the given share are deletes.
func (m *modeled) writeRandomly(random *rand.Rand, writes int, deletes float64) error {
	return boltfile.Guard(func() error {
		for range writes {
			i := random.IntN(len(modelKeys))
			key := modelKeys[i][random.IntN(len(modelKeys[i]))]
			if random.Float64() < deletes {
				delete(m.want[i], key)
				m.tables[i].Delete(key)
				continue
			}
			size := 80
			if key == modelKeys[0][30] {
				size = 2 * boltfile.PageBytes
			}
			m.want[i][key] = fmt.Sprintf("%0*d", size, random.Uint64())
			m.tables[i].Put(key, []byte(m.want[i][key]))
		}
		r := &root{}
		for _, t := range m.tables {
			r.tables = append(r.tables, tableRef{id: t.id, length: t.length})
		}
		return m.store.commit(r, []statemachine.Record{{Key: []byte("at"), Value: fmt.Append(nil, random.Uint64())}})
	})
}

func (m *modeled) fileBytes(t *testing.T) []byte {
	file, err := os.Open(m.db.Path())
	noError(t, err)
	contents := make([]byte, m.tx.Size())
	_, err = file.ReadAt(contents, 0)
	noError(t, errors.Join(err, file.Close()))
	return contents
}

// overwrite modifies the file while it is mapped.
func (m *modeled) overwrite(t *testing.T, at int, contents ...byte) {
	file, err := os.OpenFile(m.db.Path(), os.O_WRONLY, 0)
	noError(t, err)
	_, err = file.WriteAt(contents, int64(at))
	noError(t, errors.Join(err, file.Close()))
}

// rightOrCorrupt fails the test unless read returns true or reports corruption. It returns whether corruption was reported.
func rightOrCorrupt(t *testing.T, fault, name string, read func() bool) bool {
	return nil != boltfile.Guard(func() error {
		if !read() {
			t.Fatalf("%s: wrong %s without an error", fault, name)
		}
		return nil
	})
}

// checkReads looks up every possible key, and scans each table in both directions.
func (m *modeled) checkReads(t *testing.T, fault string) {
	if rightOrCorrupt(t, fault, "directory", func() bool { m.view = newView(m.tx); return true }) {
		return
	}
	for i, table := range m.tables {
		table.raw = nil
		var present []string
		for _, key := range modelKeys[i] {
			want := m.want[i][key]
			if want != "" {
				present = append(present, key)
			}
			rightOrCorrupt(t, fault, "lookup", func() bool { return string(table.committed(key)) == want })
		}
		for _, bound := range []string{backing.Start, backing.End} {
			rightOrCorrupt(t, fault, "scan", func() bool {
				rest := present
				for c := seek(table.cursor(), bound, bound == backing.End); c.isValid(); c.next() {
					if len(rest) == 0 || c.entry.Key != rest[0] || string(c.entry.Encoded) != m.want[i][rest[0]] {
						return false
					}
					rest = rest[1:]
				}
				return len(rest) == 0
			})
			slices.Reverse(present)
		}
	}
}

func (m *modeled) wantSnapshot() (want []byte) {
	for i, entries := range m.want {
		want = value.AppendMapHeader(want, len(entries))
		for _, key := range modelKeys[i] {
			want = append(want, entries[key]...)
		}
	}
	return want
}

// checkSnapshot takes a snapshot and returns its error. The snapshot must either equal want or fail with ErrCorrupt.
func (m *modeled) checkSnapshot(t *testing.T, fault string, want []byte) error {
	got := bytes.NewBuffer(make([]byte, 0, len(want)))
	v, err := m.begin(false)
	if err == nil {
		defer v.end()
		err = boltfile.Guard(func() error { return writeSnapshot(v.tx, got) })
	}
	if !isCorrupt(t, fault, err) && !bytes.Equal(got.Bytes(), want) {
		t.Fatalf("%s: wrong snapshot without an error", fault)
	}
	return err
}

// isCorrupt reports whether err is ErrCorrupt. Any other error fails the test, because the node would not repair the state.
func isCorrupt(t *testing.T, fault string, err error) bool {
	if err != nil && !errors.Is(err, statemachine.ErrCorrupt) {
		t.Fatalf("%s: %v", fault, err)
	}
	return err != nil
}

// commitToCopy opens a copy of the file in dir, and calls check after each of two commits, until corruption is reported.
func (m *modeled) commitToCopy(t *testing.T, fault, dir string, random *rand.Rand, check func(*modeled)) {
	noError(t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)))
	noError(t, os.WriteFile(filepath.Join(dir, boltfile.MapsFile), m.fileBytes(t), 0o600))
	s, err := openStore(dir, noHost{}, true)
	if isCorrupt(t, fault, err) {
		return
	}
	defer func() { noError(t, s.close()) }()
	if s.tx.ID() < m.tx.ID() { // bbolt fell back to the previous commit and its applied index, as after a crash
		return
	}
	c := &modeled{store: s}
	s.recordsSum, s.hasRoot = m.recordsSum, true
	for i, original := range m.tables {
		s.tables = append(s.tables, &table{store: s, id: original.id, length: original.length})
		c.want = append(c.want, maps.Clone(m.want[i]))
	}
	for range 2 {
		if isCorrupt(t, fault, c.writeRandomly(random, 1+random.IntN(30), 0.7)) {
			return
		}
		check(c)
	}
}

func TestBitFlips(t *testing.T) { testBitFlips(t, 1500, 10) }

func TestTenThousandBitFlips(t *testing.T) {
	fulltest.Only(t)
	proctest.Long(t)
	testBitFlips(t, 10_000, 1)
}

// testBitFlips flips distinct bits, one at a time. One flip in commitEvery is followed by a restart and commits.
func testBitFlips(t *testing.T, flips, commitEvery int) {
	random, dir := rand.New(rand.NewPCG(76, 1)), t.TempDir()
	m := newModeled(t, random)
	file, want := m.fileBytes(t), m.wantSnapshot()
	noError(t, m.checkSnapshot(t, "no fault", want))

	// The offsets of the bytes in use, by their role. Uniform flips would rarely hit a count or a pointer.
	var all, headers, elements, pointers, directory []int
	appendRange := func(offsets []int, start, size int) []int {
		for i := range size {
			offsets = append(offsets, start+i)
		}
		return offsets
	}
	for at := 0; at < len(file); at += boltfile.PageBytes {
		page, err := m.tx.Page(at / boltfile.PageBytes)
		noError(t, err)
		if page.Type == "free" {
			continue
		}
		size := len(bytes.TrimRight(file[at:][:(1+page.OverflowCount)*boltfile.PageBytes], "\x00"))
		all, headers = appendRange(all, at, size), appendRange(headers, at, 16)
		elements = appendRange(elements, at+16, 16*max(4, page.Count))
		for i := 0; page.Type == "branch" && i < page.Count; i++ {
			pointers = append(pointers, at+16+16*i+8)
		}
		if page.ID == int(m.tx.Cursor().Bucket().Root()) {
			directory = appendRange(directory, at, size)
			for _, table := range m.tables {
				name := bucketName(table.id)
				header := binary.NativeEndian.AppendUint64(name, uint64(m.tx.Bucket(name).Root()))
				pointers = append(pointers, at+bytes.Index(file[at:], header)+len(name))
			}
		}
		at += page.OverflowCount * boltfile.PageBytes
	}

	flipped, detected := map[[2]int]bool{}, 0
	for roles := [][]int{all, headers, elements, pointers, directory}; len(flipped) < flips; {
		offsets := roles[random.IntN(len(roles))]
		at, bit := offsets[random.IntN(len(offsets))], random.IntN(8)
		if flipped[[2]int{at, bit}] {
			continue
		}
		flipped[[2]int{at, bit}] = true
		fault := fmt.Sprintf("page %d, byte %d, bit %d", at/boltfile.PageBytes, at%boltfile.PageBytes, bit)
		m.overwrite(t, at, file[at]^1<<bit)
		m.checkReads(t, fault)
		if m.checkSnapshot(t, fault, want) != nil {
			detected++
		}
		if len(flipped)%commitEvery == 0 {
			m.commitToCopy(t, fault, dir, random, func(c *modeled) {
				c.checkReads(t, fault+", after a commit")
				_ = c.checkSnapshot(t, fault+", after a commit", c.wantSnapshot())
			})
		}
		m.overwrite(t, at, file[at])
	}
	t.Logf("snapshots detected %d bit flips, and were unaffected by the rest", detected)
	noError(t, m.checkSnapshot(t, "no fault", want))
}

func TestLostPageWriteNeverReachesASnapshot(t *testing.T) {
	fulltest.Only(t)
	random, dir := rand.New(rand.NewPCG(76, 2)), t.TempDir()
	m := newModeled(t, random)
	var reasons strings.Builder
	for round := range 30 {
		before := m.fileBytes(t)
		noError(t, m.writeRandomly(random, random.IntN(5), 0.1))
		after, want := m.fileBytes(t), m.wantSnapshot()
		before = append(before, make([]byte, len(after)-len(before))...)
		for at := 0; at < len(after); at += boltfile.PageBytes {
			current := after[at:][:boltfile.PageBytes]
			if bytes.Equal(current, before[at:][:boltfile.PageBytes]) {
				continue
			}
			// bbolt reuses pages in random order, so try the actual contents, and each earlier version of the page's entries.
			for from := 0; from < len(before); from += boltfile.PageBytes {
				old := bytes.Clone(before[from:][:boltfile.PageBytes])
				if from != at {
					if !bytes.Equal(old[8:32], current[8:32]) {
						continue
					}
					copy(old, current[:8]) // the page ID
				}
				fault := fmt.Sprintf("round %d, page %d", round, at/boltfile.PageBytes)
				m.overwrite(t, at, old...)
				fmt.Fprintln(&reasons, m.checkSnapshot(t, fault, want))
				m.commitToCopy(t, fault, dir, random, func(c *modeled) { _ = c.checkSnapshot(t, fault, c.wantSnapshot()) })
			}
			m.overwrite(t, at, current...)
		}
	}
	for _, reason := range []string{errDigestMismatch.Error(), "do not match the last transaction", "the last transaction is missing"} {
		if !strings.Contains(reasons.String(), reason) {
			t.Errorf("no snapshot has failed with %q", reason)
		}
	}
}

// writeSnapshot writes the state that tx contains, and verifies all its checksums and digests.
func writeSnapshot(tx *bbolt.Tx, w io.Writer) error {
	r, _, err := readCommit(tx)
	if r == nil {
		return cmp.Or(err, errors.New("the file has no commit"))
	}
	return r.write(tx, w, nil)
}
