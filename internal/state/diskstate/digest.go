package diskstate

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/statemachine"
)

var errDigestMismatch = fmt.Errorf("%w: the entries of a table do not match its digest", statemachine.ErrCorrupt)

// scrambler is an odd multiplier that spreads the bits of an integer.
const scrambler = 0x9e3779b97f4a7c15

var digestsKey = []byte("digests")

// digest summarizes a set of entries, regardless of their order.
type digest struct{ count, sum uint64 }

// digestOf returns the digest of one bbolt value, or zero for nil. It scrambles the checksum: a CRC is linear, so equal changes to two
// entries would cancel out too often.
func digestOf(stored []byte) digest {
	if stored == nil {
		return digest{}
	}
	x := uint64(binary.BigEndian.Uint32(stored)) * scrambler
	return digest{1, (x ^ x>>32) * scrambler}
}

func (d digest) plus(e digest) digest  { return digest{d.count + e.count, d.sum + e.sum} }
func (d digest) minus(e digest) digest { return digest{d.count - e.count, d.sum - e.sum} }

// digests holds the digest of each table's bucket by its name, except for empty buckets. It is nil if the digests are unknown.
type digests map[string]digest

func (d digests) add(bucket string, change digest) {
	if sum := d[bucket].plus(change); sum == (digest{}) {
		delete(d, bucket)
	} else if d != nil {
		d[bucket] = sum
	}
}

// verify panics if the bucket is known to have another digest.
func (d digests) verify(bucket []byte, found digest) {
	if d != nil && d[string(bucket)] != found {
		panic(errDigestMismatch)
	}
}

// put stores the digests. It must be the last write of every transaction in a file that has them.
func (d digests) put(tx *bbolt.Tx) error {
	b := binary.AppendUvarint(make([]byte, crc32.Size), uint64(tx.ID()))
	b = binary.AppendUvarint(b, uint64(boundsSum(tx)))
	for _, name := range slices.Sorted(maps.Keys(d)) {
		b = binary.AppendUvarint(binary.AppendUvarint(codec.AppendString(b, name), d[name].count), d[name].sum)
	}
	return tx.Bucket(digestsKey).Put(digestsKey, setChecksum(digestsKey, b))
}

// boundsSum returns a checksum of the name and the first and last entry of each bucket. It detects a wrong root page, whose ID is not
// assigned in time to be stored. It includes the checksums of the root and the journal.
func boundsSum(tx *bbolt.Tx) (sum uint32) {
	add := func(key, stored []byte) {
		sum = crc32.Update(crc32.Update(sum, castagnoli, key), castagnoli, stored[:min(len(stored), crc32.Size)])
	}
	directory := tx.Cursor()
	for name, _ := directory.First(); name != nil; name, _ = directory.Next() {
		c := tx.Bucket(name).Cursor()
		// Last does not return if tx has emptied the bucket.
		if key, stored := c.First(); key != nil && !bytes.Equal(name, digestsKey) {
			add(name, nil)
			add(key, stored)
			add(c.Last())
		}
	}
	return sum
}

// view is the state at the start of a transaction.
//
// Its cursors return bytes of the mapped file, which are valid only while the transaction is open. In a write transaction they do
// not show that transaction's writes. digests is a copy, and remains valid after end.
type view struct {
	*boltfile.Pages
	tx *bbolt.Tx
	// digests is nil if the file has none.
	digests digests
}

// newView must precede any other use of tx. It panics if the directory of buckets is corrupt or outdated.
func newView(tx *bbolt.Tx) *view {
	v := &view{Pages: boltfile.ReadPages(tx), tx: tx}
	v.Verify(rootKey)
	for key, stored := range v.Cursor(digestsKey).All {
		r := verified(key, stored)
		if r.Uvarint() != uint64(baseID(tx)) || r.Uvarint() != uint64(boundsSum(tx)) {
			panic("the buckets do not match the last transaction")
		}
		for v.digests = (digests{}); len(r.Rest()) > 0; {
			v.digests.add(r.String(), digest{r.Uvarint(), r.Uvarint()})
		}
	}
	return v
}

// baseID returns the ID of the last write that tx observes.
func baseID(tx *bbolt.Tx) int64 {
	if tx.Writable() {
		return int64(tx.ID()) - 1
	}
	return int64(tx.ID())
}
