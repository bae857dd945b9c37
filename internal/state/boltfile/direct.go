package boltfile

import (
	"bytes"
	"errors"
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// directBytesMax limits the size of a read, because the size of a page may be corrupt.
const directBytesMax = 16 << 20

// directReader reads pages with direct I/O, which neither uses nor fills the page cache.
type directReader struct {
	file   *os.File
	mapped page
	// err is the first failure. From then on the mapped pages are used, so that it is not mistaken for corruption.
	err error
	// compares is set if each page must equal the mapped one.
	compares bool
	// reads counts the requests to the disk.
	reads *atomic.Int64
}

// FromDisk runs access while new cursors read from the disk instead of the mapping, and returns the first read error. They continue
// to use the mapping if direct I/O is unavailable. Each request to the disk increments reads.
func (p *Pages) FromDisk(reads *atomic.Int64, access func()) error {
	file, err := openDirect(p.db.Path())
	if err != nil {
		access()
		return nil
	}
	defer file.Close()
	p.direct = &directReader{file: file, mapped: p.file, reads: reads}
	defer func() { p.direct = nil }()
	access()
	if errors.Is(p.direct.err, syscall.EINVAL) { // the device needs a larger alignment
		return nil
	}
	return p.direct.err
}

// CompareMeta checks, within FromDisk, that the disk has the transaction's meta page. No write may run concurrently.
func (p *Pages) CompareMeta() {
	if p.direct != nil {
		p.direct.compare(int64(p.txID%2)*PageBytes, PageBytes)
	}
}

// Compare checks, within FromDisk, that the disk and the mapping agree on the freelist, the directory of buckets and the given buckets.
func (p *Pages) Compare(buckets ...[]byte) {
	if p.direct != nil {
		p.direct.compares = true
		p.page(p.freelistID)
		p.directory().All(func(_, _ []byte) bool { return true })
		p.Verify(buckets...)
	}
}

// page returns a page with its additional pages.
func (d *directReader) page(offset int64) page {
	first := d.read(offset, PageBytes)
	switch size := int64(first.span()) * PageBytes; {
	case d.compares || size > directBytesMax:
		d.compare(offset, size)
		return d.mapped[offset:]
	case size > PageBytes:
		return d.read(offset, size)
	}
	return first
}

func (d *directReader) compare(offset, size int64) {
	for end := offset + size; offset < end; offset += directBytesMax {
		stored := d.read(offset, min(end-offset, directBytesMax))
		require(bytes.HasPrefix(d.mapped[offset:], stored), "a page on the disk differs from its cached copy")
	}
}

func (d *directReader) read(offset, size int64) page {
	mapped := d.mapped[offset:][:size] // also checks the bounds
	if d.err != nil {
		return mapped
	}
	d.reads.Add(1)
	buffer := make([]byte, size+PageBytes)
	aligned := buffer[-uintptr(unsafe.Pointer(&buffer[0]))%PageBytes:][:size]
	if _, d.err = d.file.ReadAt(aligned, offset); d.err != nil {
		return mapped
	}
	return aligned
}
