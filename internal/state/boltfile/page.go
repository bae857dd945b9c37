package boltfile

import (
	"bytes"
	"encoding/binary"
)

// These constants belong to version 2 of bbolt's file format, whose integers have the byte order of the machine:
//
//	page:           u64 ID │ u16 kind │ u16 count │ u32 additional pages │ element × count │ keys and values, without gaps
//	branch element: u32 offset of the key from the element │ u32 key size │ u64 child page
//	leaf element:   u32 flags │ u32 offset of the key from the element │ u32 key size │ u32 value size
//	bucket:         u64 root page, or 0 if a leaf follows inline │ u64 sequence
//	freelist:       page header │ u64 page ID × count; if count is longFreelist, the actual count precedes the IDs
const (
	headerBytes, elementBytes, bucketBytes, idBytes = 16, 16, 16, 8
	branchKind, leafKind, freelistKind              = 0x01, 0x02, 0x10
	bucketFlag                                      = 0x01
	longFreelist                                    = 0xffff
	// metaFreelistAt is the offset of the freelist's page ID in a meta page.
	metaFreelistAt = 48
)

// page aliases the mapped file. Its capacity equals its length, so that a corrupt offset causes a panic.
type page []byte

func (p page) u32(at int) int    { return int(binary.NativeEndian.Uint32(p[at : at+4])) }
func (p page) u64(at int) uint64 { return binary.NativeEndian.Uint64(p[at : at+8]) }

func (p page) kind() uint16       { return binary.NativeEndian.Uint16(p[8:10]) }
func (p page) count() int         { return int(binary.NativeEndian.Uint16(p[10:12])) }
func (p page) span() int          { return 1 + p.u32(12) }
func (p page) child(i int) uint64 { return p.u64(elementAt(i) + 8) }

func elementAt(i int) int { return headerBytes + i*elementBytes }

// offsets returns where the key and the value of element i start, and where the value ends.
func (p page) offsets(i int) (key, value, end int) {
	at := elementAt(i)
	element := p[at : at+elementBytes]
	if p.kind() == branchKind {
		key = at + element.u32(0)
		end = key + element.u32(4)
		return key, end, end
	}
	key = at + element.u32(4)
	value = key + element.u32(8)
	return key, value, value + element.u32(12)
}

func (p page) key(i int) []byte {
	key, value, _ := p.offsets(i)
	return p[key:value:value]
}

// search returns the index of the first key that is not less than target. It avoids calls, because it dominates the cost of a lookup.
func (p page) search(target []byte) (index int, isEqual bool) {
	keyFields := 0
	if p.kind() == leafKind {
		keyFields = 4
	}
	for end := p.count(); index < end; {
		middle := (index + end) >> 1
		at := elementAt(middle)
		fields := p[at+keyFields:][:8]
		switch bytes.Compare(p[at+fields.u32(0):][:fields.u32(4)], target) {
		case 0:
			return middle, true
		case -1:
			index = middle + 1
		default:
			end = middle
		}
	}
	return index, false
}

// verifyHeader checks the kind and the count in constant time.
func (p page) verifyHeader() {
	require(p.kind() == branchKind || p.kind() == leafKind, "wrong kind of page")
	data := len(p)
	if len(p) > headerBytes { // otherwise this is an empty inline leaf
		data, _, _ = p.offsets(0)
	}
	require(data == elementAt(p.count()), "wrong element count")
}

// verifyElements checks everything that bbolt relies on when it searches, copies or frees the page.
func (p page) verifyElements(leafFlags int) {
	var previous []byte
	next := elementAt(p.count())
	for i := range p.count() {
		key, value, end := p.offsets(i)
		require(key == next, "wrong element size")
		require(bytes.Compare(previous, p[key:value]) < 0, "keys out of order")
		require(p.kind() == branchKind || p.u32(elementAt(i)) == leafFlags, "wrong element flags")
		previous, next = p[key:value], end
	}
	require(len(p[next:]) < PageBytes, "wrong page size")
}

// require reports corruption with a panic; see Guard.
func require(isIntact bool, problem string) {
	if !isIntact {
		panic(problem)
	}
}
