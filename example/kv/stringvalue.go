package main

import (
	"iter"
	"math/bits"
	"strings"
	"sync/atomic"
)

// pageBytes is how much of a string is copied to change one byte of it.
const pageBytes = 4096

// stringValue is the value of a key that holds a string. It is immutable, so snapshots, checkpoints and copies of a key can share it.
//
// A value that was set as a whole is flat. Changing a part of a long one turns it into a binary tree of pages, and each later change
// copies only the pages that it touches and the paths to them. No result of a command depends on the form.
type stringValue struct {
	flat string
	tree *halves        // nil = the value is flat
	sum  *atomic.Uint64 // caches the hash of a long value that is stored under a key; 0 = not computed yet
}

// halves is a node of the tree. The size of left is the largest power of two below size.
type halves struct {
	left, right stringValue
	size        int
}

func (v stringValue) size() int {
	if v.tree != nil {
		return v.tree.size
	}
	return len(v.flat)
}

// with returns the value with part at an offset. A value that is too short is first extended with zero bytes.
func (v stringValue) with(offset int, part []byte) stringValue {
	return v.rewritten(max(v.size(), offset+len(part)), offset, part)
}

// rewritten returns the value extended to size, with those bytes of part that fall into it. The offset may be negative.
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
	return stringValue{tree: &halves{update(left, half, offset), update(right, size-half, offset-half), size}}
}

// pieces yields the bytes [from, to), as far as the value has them, in pieces with their offsets.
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

// pieceAt returns the contiguous bytes that begin at an offset within the value.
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

// slice returns the bytes [from, to), as far as the value has them.
func (v stringValue) slice(from, to int) string {
	from, to = min(from, v.size()), min(to, v.size())
	if v.tree == nil {
		return v.flat[from:to]
	}
	return v.clone(from, to)
}

// clone returns a copy of the bytes [from, to).
func (v stringValue) clone(from, to int) string {
	var joined strings.Builder
	joined.Grow(to - from)
	for _, piece := range v.pieces(from, to) {
		joined.WriteString(piece)
	}
	return joined.String()
}

// String returns the whole value. That copies it unless it is flat.
func (v stringValue) String() string { return v.slice(0, v.size()) }
