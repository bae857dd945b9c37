package boltfile

import (
	"io"
	"math/bits"
	"unsafe"

	"go.etcd.io/bbolt"
)

// Pages reads the buckets of a transaction directly from the mapped file, and verifies their structure. bbolt trusts every count and
// pointer, so one flipped bit can make it skip entries, read a freed page, or overflow the stack.
//
// It shows the state at the start of the transaction, and does not support nested buckets. All access must run under [Guard].
type Pages struct {
	// Names lists the buckets in ascending order.
	Names []string

	db   *bbolt.DB
	txID int
	file page
	// free holds the IDs of the free pages in ascending order.
	free    page
	buckets map[string]tree

	freelistID, directoryID uint64
	// direct is nil outside FromDisk.
	direct *directReader
}

// ReadPages verifies the directory of buckets, and the paths to the first and last key of each.
func ReadPages(tx *bbolt.Tx) *Pages {
	p := &Pages{db: tx.DB(), txID: tx.ID(), file: unsafe.Slice(mapping(tx), tx.Size()), buckets: map[string]tree{}}
	p.readFreelist(tx)
	p.directoryID = uint64(tx.Cursor().Bucket().Root())
	isRoot := map[uint64]bool{}
	for name, header := range p.directory().All {
		c := Cursor{pages: p, tree: tree{root: header[bucketBytes:]}}
		if id := page(header).u64(0); id != 0 {
			require(len(header) == bucketBytes && !isRoot[id], "wrong root page")
			c.root, c.rootID, isRoot[id] = p.page(id), id, true
		}
		c.Seek(nil)
		c.Last()
		p.Names, p.buckets[string(name)] = append(p.Names, string(name)), c.tree
	}
	return p
}

func (p *Pages) directory() *Cursor {
	return &Cursor{pages: p, tree: tree{root: p.page(p.directoryID), rootID: p.directoryID, leafFlags: bucketFlag}}
}

// mapping returns the first byte of the mapped file, which does not move while tx is open.
func mapping(tx *bbolt.Tx) *byte { return *(**byte)(unsafe.Pointer(&tx.DB().Info().Data)) }

// IsValidIn reports whether the pages of a read transaction may also be used in another one.
func (p *Pages) IsValidIn(tx *bbolt.Tx) bool {
	return p.db == tx.DB() && p.txID == tx.ID() && unsafe.SliceData(p.file) == mapping(tx)
}

// metaWriter ends bbolt.Tx.WriteTo after the meta page. The meta pages in the file may already belong to later transactions.
type metaWriter struct{ freelist uint64 }

func (w *metaWriter) Write(meta []byte) (int, error) {
	w.freelist = page(meta).u64(metaFreelistAt)
	return 0, io.ErrShortWrite
}

func (p *Pages) readFreelist(tx *bbolt.Tx) {
	var meta metaWriter
	_, _ = tx.WriteTo(&meta) // always fails
	p.freelistID = meta.freelist
	list := p.page(p.freelistID)
	count, ids := uint64(list.count()), list[headerBytes:]
	if count == longFreelist {
		count, ids = ids.u64(0), ids[idBytes:]
	}
	require(list.kind() == freelistKind && count <= uint64(len(ids)/idBytes), "wrong freelist header")
	p.free = ids[:count*idBytes]
}

// VerifyFreelist checks that the free pages are distinct and within the file, and that the list does not extend over other
// pages, which the next commit would free.
func (p *Pages) VerifyFreelist() {
	// bbolt sizes the list before it takes the list's own pages out of it. A long list also stores its count.
	list := p.page(p.freelistID)
	neededBytesMax := headerBytes + len(p.free) + (list.span()+1)*idBytes
	require(list.span() <= neededBytesMax/PageBytes+1, "wrong freelist size")

	previous := uint64(1) // the second meta page
	for at := 0; at < len(p.free); at += idBytes {
		id := p.free.u64(at)
		require(previous < id && id < uint64(len(p.file)/PageBytes), "wrong page in the freelist")
		previous = id
	}
}

// hasFree reports whether any page from first to last is free. It is a binary search without unpredictable branches, because
// each step of a lookup calls it.
func (p *Pages) hasFree(first, last uint64) bool {
	index := 0
	for count := len(p.free) / idBytes; count > 1; count -= count / 2 {
		_, isBelow := bits.Sub64(last, p.free.u64((index+count/2)*idBytes), 0)
		index += count / 2 * int(1-isBelow)
	}
	return len(p.free) > 0 && first <= p.free.u64(index*idBytes) && p.free.u64(index*idBytes) <= last
}

// page returns a page that must be in use. A free page may hold an intact, but outdated version of the same entries.
func (p *Pages) page(id uint64) page {
	rest := p.file[id*PageBytes:]
	if p.direct != nil {
		rest = p.direct.page(int64(id) * PageBytes)
	}
	require(rest.u64(0) == id, "wrong page ID")
	require(!p.hasFree(id, id+uint64(rest.span())-1), "reference to a free page")
	size := int64(rest.span()) * PageBytes
	return rest[:size:size]
}

// Cursor returns nil if the bucket does not exist.
func (p *Pages) Cursor(bucket []byte) *Cursor {
	if t, ok := p.buckets[string(bucket)]; ok {
		if p.direct != nil && t.rootID != 0 {
			t.root = p.page(t.rootID)
		}
		return &Cursor{Bucket: bucket, pages: p, tree: t}
	}
	return nil
}

// Verify checks the structure of entire buckets, so that bbolt can access them safely.
func (p *Pages) Verify(buckets ...[]byte) {
	for _, name := range buckets {
		p.Cursor(name).All(func(_, _ []byte) bool { return true })
	}
}
