package diskstate

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
)

func (m *modeled) verifyFile(t *testing.T) error {
	return boltfile.Guard(func() error {
		return m.db.View(func(tx *bbolt.Tx) error { return verifyFile(t.Context(), tx) })
	})
}

// wantUsable requires that a copy of the file serves correct reads and writes, without reporting corruption.
func (m *modeled) wantUsable(t *testing.T, fault, dir string, random *rand.Rand) {
	rounds := 0
	m.commitToCopy(t, fault, dir, random, func(c *modeled) {
		rounds++
		err := boltfile.Guard(func() error {
			for i, table := range c.tables {
				for _, key := range modelKeys[i] {
					if got := string(table.committed(key)); got != c.want[i][key] {
						return fmt.Errorf("lookup = %q, want %q", got, c.want[i][key])
					}
					c.want[i][key] += "+"
					table.Put(key, []byte(c.want[i][key]))
				}
			}
			return c.writeRandomly(random, 100, 1)
		})
		if err == nil {
			err = c.checkSnapshot(t, fault, c.wantSnapshot())
		}
		if err != nil {
			t.Fatalf("%s: the file was accepted, but: %v", fault, err)
		}
	})
	if rounds != 2 {
		t.Fatalf("%s: the file was accepted, but a write found corruption", fault)
	}
}

// Every bit of a page's header and elements is flipped, one bit in each byte of its keys and values, and some unused bits.
func TestFileWithAFlippedBitIsRejectedOrUsable(t *testing.T) {
	random, dir := rand.New(rand.NewPCG(76, 4)), t.TempDir()
	m := newModeled(t, random)
	noError(t, m.verifyFile(t))

	const headerBytes, elementBytes, childAt, freelistAt = 16, 16, 8, 48
	file := m.fileBytes(t)
	pageID := func(page, at int) int { return int(binary.NativeEndian.Uint64(file[page*boltfile.PageBytes+at:])) }
	branch := int(m.tx.Bucket(bucketName(m.tables[1].id)).Root())
	for _, page := range []struct {
		name, kind string
		id         int
	}{
		{"branch", "branch", branch},
		{"leaf", "leaf", pageID(branch, headerBytes+elementBytes+childAt)},
		{"directory with inline buckets", "leaf", int(m.tx.Cursor().Bucket().Root())},
		{"freelist", "freelist", pageID(m.tx.ID()%2, freelistAt)},
	} {
		t.Run(page.name, func(t *testing.T) {
			info, err := m.tx.Page(page.id)
			if noError(t, err); info.Type != page.kind {
				t.Fatalf("page %d has type %s, want %s", page.id, info.Type, page.kind)
			}
			start := page.id * boltfile.PageBytes
			used := len(bytes.TrimRight(file[start:][:boltfile.PageBytes], "\x00"))

			flips, accepted := 0, 0
			for position := range 8 * boltfile.PageBytes {
				at, bit := position/8, position%8
				isStructure := at < min(used, headerBytes+info.Count*elementBytes)
				isSampled := bit == at%8 && (at < used || at%511 == 0)
				if !isStructure && !isSampled {
					continue
				}

				flips++
				func() {
					m.overwrite(t, start+at, file[start+at]^1<<bit)
					defer m.overwrite(t, start+at, file[start+at])
					if fault := fmt.Sprintf("byte %d, bit %d", at, bit); !isCorrupt(t, fault, m.verifyFile(t)) {
						accepted++
						m.wantUsable(t, fault, dir, random)
					}
				}()
			}
			t.Logf("%d of %d files were accepted", accepted, flips)
		})
	}
}
