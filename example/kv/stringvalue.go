package main

import (
	"iter"
	"math/bits"
	"strings"
	"sync/atomic"
)

// pageBytes is the copy-on-write granularity of strings.
const pageBytes = 4096

// stringValue is an immutable string value that snapshots and checkpoints can share.
//
// A value starts as a flat string. A partial update converts a long one to a rope, a binary tree of pages, so that later updates
// copy only the affected pages and their ancestors. The representation never affects a command's result.
type stringValue struct {
	flat string
	tree *ropeNode      // nil if the value is flat
	sum  *atomic.Uint64 // cached hash of a long stored value; 0 until computed
}

// ropeNode is an interior node of a rope. The size of left is the largest power of two below size.
type ropeNode struct {
	left, right stringValue
	size        int
}

func (v stringValue) size() int {
	if v.tree != nil {
		return v.tree.size
	}
	return len(v.flat)
}

// withBytes returns a copy of v with part written at offset, zero-padded if necessary.
func (v stringValue) withBytes(offset int, part []byte) stringValue {
	return v.rewritten(max(v.size(), offset+len(part)), offset, part)
}

// rewritten returns v extended to size, with part written at offset. Bytes outside [0, size) are ignored; offset may be negative.
func (v stringValue) rewritten(size, offset int, part []byte) stringValue {
	if size <= pageBytes {
		page := make([]byte, size, pageBytes)
		copy(page, v.flat)
		if -len(part) < offset && offset < size {
			copy(page[max(offset, 0):], part[max(-offset, 0):])
		}
		return stringValue{flat: string(page)}
	}
	half := 1 << (bits.Len(uint(size-1)) - 1)
	left, right, mustCopy := v, stringValue{}, false
	switch {
	case v.size() <= half:
	case v.tree != nil:
		left, right = v.tree.left, v.tree.right
	default: // a substring would keep the whole flat string in memory
		left, right, mustCopy = stringValue{flat: v.flat[:half]}, stringValue{flat: v.flat[half:]}, true
	}
	update := func(side stringValue, size, offset int) stringValue {
		isTouched := -len(part) < offset && offset < size
		if isTouched || mustCopy || side.size() < size {
			return side.rewritten(size, offset, part)
		}
		return side
	}
	return stringValue{tree: &ropeNode{update(left, half, offset), update(right, size-half, offset-half), size}}
}

// pieces yields the contiguous chunks of the range [from, to) with their offsets. The range is clamped to the value's size.
func (v stringValue) pieces(from, to int) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for at, end := from, min(to, v.size()); at < end; {
			piece := v.pieceAt(at)
			if !yield(at, piece[:min(len(piece), end-at)]) {
				return
			}
			at += len(piece)
		}
	}
}

// pieceAt returns the bytes from offset to the end of its page.
func (v stringValue) pieceAt(offset int) string {
	for v.tree != nil {
		if half := v.tree.left.size(); offset < half {
			v = v.tree.left
		} else {
			v, offset = v.tree.right, offset-half
		}
	}
	return v.flat[offset:]
}

// slice returns the bytes [from, to), clamped to the value's size.
func (v stringValue) slice(from, to int) string {
	from, to = min(from, v.size()), min(to, v.size())
	if v.tree == nil {
		return v.flat[from:to]
	}
	return v.clone(from, to)
}

func (v stringValue) clone(from, to int) string {
	var joined strings.Builder
	joined.Grow(to - from)
	for _, piece := range v.pieces(from, to) {
		joined.WriteString(piece)
	}
	return joined.String()
}

// String returns the entire value, which requires a copy unless it is flat.
func (v stringValue) String() string { return v.slice(0, v.size()) }
