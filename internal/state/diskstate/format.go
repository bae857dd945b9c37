package diskstate

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"unsafe"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/statemachine"
)

// The package comment describes the format.
const (
	// The format of a file is baseFormat plus its flags.
	baseFormat   = 1
	journalFlag  = 1
	digestsFlag  = 2
	newestFormat = baseFormat + journalFlag + digestsFlag

	tablePrefix    = "map"
	inlineKeyBytes = 16 << 10
	// entryHeaderBytes is the size of a checksum and an empty overflow.
	entryHeaderBytes = crc32.Size + 1
)

var (
	rootKey    = []byte("root")
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	// metadataBuckets lists all buckets other than tables.
	metadataBuckets = [][]byte{boltfile.RecordsBucket, rootKey, journalKey, deletedKey, digestsKey}
)

// root describes a committed state.
//
// It is stored in the same transaction as the records, and as the changes or their journal. So the applied index, the fields
// outside Maps and the tables always belong to the same log position. In a result of readCommit, suffix and each prefix alias the
// mapped file.
type root struct {
	recordsSum uint32
	tables     []tableRef
	suffix     []byte
	// journal is nil if the buckets contain all changes.
	journal []byte
}

// isUnfinished reports whether the buckets still contain entries that the commit has replaced or deleted.
func (r *root) isUnfinished() bool {
	return r.journal != nil || slices.ContainsFunc(r.tables, func(t tableRef) bool { return t.deleted != 0 })
}

// tableRef is the placeholder for a Map in the encoded state.
type tableRef struct {
	prefix   []byte
	position string
	id       uint64
	length   int
	// deleted is stored outside the root, so that a purge can remove it.
	deleted marks
}

func bucketName(id uint64) []byte { return binary.BigEndian.AppendUint64([]byte(tablePrefix), id) }

func checksum(key, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, payload)
}

// setChecksum fills in the first bytes of a bbolt value, and returns the value.
func setChecksum(key, stored []byte) []byte {
	binary.BigEndian.PutUint32(stored, checksum(key, stored[crc32.Size:]))
	return stored
}

// verified returns a reader for a bbolt value. It panics if the value is corrupt, as bbolt does for a corrupt page:
// see boltfile.Guard.
func verified(key, stored []byte) codec.Reader {
	if len(stored) < crc32.Size || binary.BigEndian.Uint32(stored) != checksum(key, stored[crc32.Size:]) {
		panic("checksum mismatch")
	}
	return codec.NewReader(stored[crc32.Size:])
}

// splitKey returns the bbolt key and the overflow of a sort key. The bbolt key must not be modified.
func splitKey(sortKey string) (key []byte, overflow string) {
	if len(sortKey) <= inlineKeyBytes {
		return unsafe.Slice(unsafe.StringData(sortKey), len(sortKey)), ""
	}
	overflow = sortKey[inlineKeyBytes:]
	hash := sha256.Sum256([]byte(overflow))
	return append([]byte(sortKey[:inlineKeyBytes]), hash[:]...), overflow
}

// saltOf returns the value that binds the checksums of entries to a table's bucket. Without it, a corrupt pointer into another table with
// the same keys would yield valid entries.
func saltOf(bucket []byte) uint32 {
	return uint32(binary.BigEndian.Uint64(bucket[len(tablePrefix):]) * scrambler)
}

// encodeEntry returns the bbolt value of a change. It uses the change's buffer if possible.
func encodeEntry(salt uint32, key []byte, overflow string, c *change) []byte {
	stored := c.buffer
	if stored == nil || overflow != "" {
		stored = append(codec.AppendString(make([]byte, crc32.Size), overflow), c.encoded...)
	}
	binary.BigEndian.PutUint32(stored, salt^c.mark.salt()^checksum(key, stored[crc32.Size:]))
	return stored
}

// verifyEntry returns the mark of a result of raw, or panics if that is corrupt. Entries that are older than the file's digests have
// no salt.
func verifyEntry(raw *boltfile.Cursor, key, stored []byte) marks {
	found := binary.BigEndian.Uint32(stored) ^ checksum(key, stored[crc32.Size:])
	for mark := range lastMark + 1 {
		if salt := found ^ mark.salt(); salt == 0 || salt == saltOf(raw.Bucket) {
			return mark
		}
	}
	panic("checksum mismatch")
}

// parseEntry is the inverse of encodeEntry, for a verified value. The results alias stored.
func parseEntry(stored []byte) (overflow, encoded []byte) {
	r := codec.NewReader(stored[crc32.Size:])
	return r.Bytes(), r.Rest()
}

func (r *root) put(tx *bbolt.Tx) error {
	b := append(make([]byte, crc32.Size), baseFormat)
	if r.journal != nil {
		b[crc32.Size] += journalFlag
	}
	if tx.Bucket(digestsKey) != nil {
		b[crc32.Size] += digestsFlag
	}
	b = binary.AppendUvarint(b, uint64(r.recordsSum))
	b = binary.AppendUvarint(b, uint64(len(r.tables)))
	for _, t := range r.tables {
		b = codec.AppendString(b, string(t.prefix))
		b = codec.AppendString(b, t.position)
		b = binary.AppendUvarint(b, t.id)
		b = binary.AppendUvarint(b, uint64(t.length))
	}
	b = codec.AppendString(b, string(r.suffix))
	if err := putJournal(tx, r.journal); err != nil {
		return err
	}
	if err := putDeleted(tx, r.tables); err != nil {
		return err
	}
	bucket, err := tx.CreateBucketIfNotExists(rootKey)
	if err != nil {
		return err
	}
	return bucket.Put(rootKey, setChecksum(rootKey, b))
}

// readCommit returns the root and the records, or nil if the file has no commit. The root is valid until tx ends.
func readCommit(tx *bbolt.Tx) (*root, []statemachine.Record, error) {
	v := newView(tx)
	v.Verify(boltfile.RecordsBucket, journalKey)
	bucket, records := tx.Bucket(rootKey), boltfile.Records(tx)
	if bucket == nil && len(records) == 0 {
		return nil, nil, nil
	}
	if bucket == nil {
		return nil, nil, fmt.Errorf("%w: the root is missing", statemachine.ErrCorrupt)
	}
	d := verified(rootKey, bucket.Get(rootKey))
	format := d.U8()
	if format < baseFormat || format > newestFormat {
		return nil, nil, fmt.Errorf("the file has format %d, but this binary supports formats up to %d: run the version that wrote it",
			format, newestFormat)
	}
	flags := format - baseFormat
	if flags&digestsFlag != 0 && v.digests == nil {
		return nil, nil, fmt.Errorf("%w: the digests are missing", statemachine.ErrCorrupt)
	}
	r := &root{recordsSum: uint32(d.Uvarint())}
	for count := d.Uvarint(); count > 0 && !d.Failed(); count-- {
		r.tables = append(r.tables, tableRef{prefix: d.Bytes(), position: d.String(), id: d.Uvarint(), length: int(d.Uvarint())})
	}
	r.suffix = d.Bytes()
	deleted := readDeleted(v)
	for i := range r.tables {
		r.tables[i].deleted = deleted[r.tables[i].id]
	}
	if flags&journalFlag != 0 {
		r.journal = readJournal(v)
	}
	if d.Failed() || storedSum(tx, records) != r.recordsSum {
		return nil, nil, fmt.Errorf("%w: the records do not match the root", statemachine.ErrCorrupt)
	}
	return r, records, nil
}

// storedSum adds up the checksums of the values that tx has for the keys of records.
func storedSum(tx *bbolt.Tx, records []statemachine.Record) (sum uint32) {
	bucket := tx.Bucket(boltfile.RecordsBucket)
	if bucket == nil {
		return 0
	}
	for _, r := range records {
		if stored := bucket.Get(r.Key); stored != nil {
			sum += checksum(r.Key, stored)
		}
	}
	return sum
}

// write writes a snapshot in which the tables at the omitted positions are empty.
func (r *root) write(tx *bbolt.Tx, out io.Writer, omitted map[string]*table) error {
	s := &store{tx: tx, view: newView(tx)}
	return r.writeTables(out, omitted, func(w io.Writer, t tableRef) (count int, err error) {
		found := r.openTable(s, t).merge(backing.Start, false, func(e backing.Entry) bool {
			if e.Encoded != nil {
				_, err = w.Write(e.Encoded)
				count++
			}
			return err == nil
		})
		if err == nil {
			s.view.digests.verify(bucketName(t.id), found)
		}
		return count, err
	})
}

// writeTables is like write, but takes the entries of each table from writeEntries, which returns their number.
func (r *root) writeTables(out io.Writer, omitted map[string]*table, writeEntries func(io.Writer, tableRef) (int, error)) error {
	w := bufio.NewWriterSize(out, 64<<10) // retains the first error for Flush
	for _, t := range r.tables {
		_, _ = w.Write(t.prefix)
		if omitted[t.position] != nil {
			_, _ = w.Write(value.AppendMapHeader(nil, 0))
			continue
		}
		_, _ = w.Write(value.AppendMapHeader(nil, t.length))
		count, err := writeEntries(w, t)
		if err != nil {
			return err
		}
		if count != t.length {
			return fmt.Errorf("%w: table %d has %d of %d entries", statemachine.ErrCorrupt, t.id, count, t.length)
		}
	}
	_, _ = w.Write(r.suffix)
	return w.Flush()
}
