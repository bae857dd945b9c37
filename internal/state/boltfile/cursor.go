package boltfile

import (
	"bytes"
	"iter"
	"slices"
)

const (
	// depthMax ends a cycle of pages. No file is large enough for a tree of this depth.
	depthMax          = 32
	forward, backward = 1, -1
)

// tree is the B+ tree of a bucket.
type tree struct {
	root page
	// rootID is 0 if the root is stored inline.
	rootID uint64
	// depth is the length of the path to every leaf, or 0 before the first search.
	depth     int
	leafFlags int
}

// Cursor is like bbolt.Cursor, but panics at a corrupt page header or pointer. The caller must verify the keys and values.
type Cursor struct {
	// Bucket is the argument of Pages.Cursor.
	Bucket []byte

	tree
	pages *Pages
	// path leads from the root to the current entry. It is empty beyond the ends of the bucket.
	path []position
	// verified holds the address of the last page that verifyPath has checked at each level, and withSiblings that of the last page
	// whose siblings PrepareWrite has checked.
	verified, withSiblings [depthMax]*byte
}

type position struct {
	page  page
	index int
}

// Seek moves to the first key that is not less than target.
func (c *Cursor) Seek(target []byte) (key, value []byte) {
	if key, value = c.current(); key != nil && bytes.Equal(key, target) { // a write usually follows a read of its key
		return key, value
	}
	c.search(target)
	if key, value = c.current(); key == nil {
		return c.Next()
	}
	return key, value
}

// Last moves to the last key.
func (c *Cursor) Last() (key, value []byte) {
	c.path = c.path[:0]
	c.descend(lastIndex)
	return c.current()
}

// Next moves to the next key.
func (c *Cursor) Next() (key, value []byte) { return c.move(forward) }

// Prev moves to the previous key.
func (c *Cursor) Prev() (key, value []byte) { return c.move(backward) }

// All is like From, for the entire bucket.
func (c *Cursor) All(yield func(key, value []byte) bool) { c.From(nil)(yield) }

// From iterates over the keys that are not less than start, and verifies everything in their pages that a write relies on.
// A nil cursor has no entries.
func (c *Cursor) From(start []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		if c == nil {
			return
		}

		require(c.root.u64(0) == c.rootID, "wrong page ID") // bbolt asserts this of an inline page too
		for key, value := c.Seek(start); key != nil; key, value = c.Next() {
			c.verifyPath(c.path)
			if !yield(key, value) {
				return
			}
		}
	}
}

// PrepareWrite verifies the pages that bbolt copies when it writes key, because the copies would have consistent headers again. A
// delete may also merge each of these pages with a sibling. A nil cursor has no pages.
func (c *Cursor) PrepareWrite(key []byte, isDelete bool) {
	if c == nil {
		return
	}
	c.search(key)
	c.verifyPath(c.path)
	for level := 1; isDelete && level < len(c.path); level++ {
		if address := &c.path[level].page[0]; c.withSiblings[level] != address {
			c.withSiblings[level] = address
			for _, direction := range []int{backward, forward} {
				sibling := Cursor{tree: c.tree, pages: c.pages, path: slices.Clone(c.path[:level])}
				sibling.move(direction)
				c.verifyPath(sibling.path)
			}
		}
	}
}

func (c *Cursor) verifyPath(path []position) {
	for level, at := range path {
		if c.verified[level] != &at.page[0] {
			at.page.verifyElements(c.leafFlags)
			c.verified[level] = &at.page[0]
		}
	}
}

// search moves to the place of target in its leaf, which may be after the last element.
func (c *Cursor) search(target []byte) {
	c.path = c.path[:0]
	c.descend(func(p page) int {
		index, isEqual := p.search(target)
		if isEqual || p.kind() == leafKind {
			return index
		}
		return max(0, index-1)
	})
}

func (c *Cursor) move(direction int) (key, value []byte) {
	choose := firstIndex
	if direction == backward {
		choose = lastIndex
	}
	for ; len(c.path) > 0; c.path = c.path[:len(c.path)-1] {
		at := &c.path[len(c.path)-1]
		if at.index += direction; at.isValid() {
			c.descend(choose)
			break
		}
		at.page.verifyHeader() // the page may have been read from the disk again
	}
	return c.current()
}

func firstIndex(page) int  { return 0 }
func lastIndex(p page) int { return p.count() - 1 }

func (at position) isValid() bool { return 0 <= at.index && at.index < at.page.count() }

// descend extends the path to a leaf. choose selects an element of each page.
func (c *Cursor) descend(choose func(page) int) {
	for len(c.path) == 0 || c.path[len(c.path)-1].page.kind() != leafKind {
		p := c.root
		if len(c.path) > 0 {
			parent := c.path[len(c.path)-1]
			p = c.pages.page(parent.page.child(parent.index))
			require(len(c.path) < depthMax && bytes.Equal(p.key(0), parent.page.key(parent.index)), "page does not match its parent")
		}
		p.verifyHeader()
		c.path = append(c.path, position{p, choose(p)})
	}
	require(c.depth == 0 || c.depth == len(c.path), "leaf at the wrong depth")
	c.depth = len(c.path)
}

func (c *Cursor) current() (key, value []byte) {
	if len(c.path) == 0 || !c.path[len(c.path)-1].isValid() {
		return nil, nil
	}
	at := c.path[len(c.path)-1]
	start, middle, end := at.page.offsets(at.index)
	return at.page[start:middle:middle], at.page[middle:end:end]
}
