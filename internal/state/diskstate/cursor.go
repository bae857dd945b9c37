package diskstate

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/boltfile"
)

// cursor iterates over the committed entries of a table in the order of their sort keys.
//
// It is valid as long as the transaction of raw, and nothing else may move raw meanwhile. A table has only one such raw cursor,
// so the callback of table.merge must not look up a committed entry. Marked entries are included; table.visible interprets them.
type cursor struct {
	// entry is the current entry, or zero at the end. Its encoding aliases the mapped file.
	entry storedEntry
	// digest covers the entries that were read.
	digest digest

	raw        *boltfile.Cursor
	isBackward bool
	// key and stored are the first bbolt pair that has not been parsed.
	key, stored []byte
	// run holds the remaining entries whose keys differ only in their overflow. bbolt orders them by hash, so they are sorted here.
	run []storedEntry
}

type storedEntry struct {
	backing.Entry
	digest digest
	mark   marks
}

// lookup returns the verified bbolt value of key, or nil. raw may be nil.
func lookup(raw *boltfile.Cursor, key []byte) []byte {
	if raw == nil {
		return nil
	}
	found, stored := raw.Seek(key)
	if !bytes.Equal(found, key) {
		verifyNeighbors(raw, key, found, stored)
		return nil
	}
	verifyEntry(raw, found, stored)
	return stored
}

// seek returns a cursor at the first entry that backing.Table.Scan specifies. raw may be nil.
func seek(raw *boltfile.Cursor, bound string, isBackward bool) cursor {
	c := cursor{raw: raw, isBackward: isBackward}
	if raw == nil {
		return c
	}
	start := bound[:min(len(bound), inlineKeyBytes)]
	if isBackward && start != bound {
		start += strings.Repeat("\xff", sha256.Size+1) // after the entire run
	}
	target := []byte(start)
	next, stored := raw.Seek(target)
	c.key, c.stored = verifyNeighbors(raw, target, next, stored)
	if !isBackward {
		c.key, c.stored = raw.Seek(target)
	}
	c.next()
	for c.isValid() && !isWithin(c.entry.Key, bound, isBackward) {
		c.next()
	}
	return c
}

// verifyNeighbors panics unless intact entries enclose key, because a corrupt key in a leaf or branch misleads the search. next and
// stored are the results of raw.Seek(key). It moves raw to the previous pair, and returns that pair.
func verifyNeighbors(raw *boltfile.Cursor, key, next, stored []byte) (previous, previousStored []byte) {
	if next == nil {
		previous, previousStored = raw.Last()
	} else {
		verifyEntry(raw, next, stored)
		if !bytes.Equal(key, next) {
			verifyOrder(key, next)
		}
		previous, previousStored = raw.Prev()
	}
	if previous != nil {
		verifyEntry(raw, previous, previousStored)
		verifyOrder(previous, key)
	}
	return previous, previousStored
}

// verifyOrder panics unless low is less than high. A nil key is beyond the ends of the bucket.
func verifyOrder(low, high []byte) {
	if low != nil && high != nil && bytes.Compare(low, high) >= 0 {
		panic("keys out of order")
	}
}

func isWithin(key, bound string, isBackward bool) bool {
	if isBackward {
		return key < bound
	}
	return key >= bound
}

func (c *cursor) isValid() bool { return c.entry.Key != "" }

// compare compares two sort keys in the direction of the cursor.
func (c *cursor) compare(a, b string) int {
	if c.isBackward {
		return strings.Compare(b, a)
	}
	return strings.Compare(a, b)
}

func (c *cursor) next() {
	if len(c.run) == 0 && len(c.key) > inlineKeyBytes {
		prefix := c.key[:inlineKeyBytes]
		for bytes.HasPrefix(c.key, prefix) {
			c.run = append(c.run, c.read())
		}
		slices.SortFunc(c.run, func(a, b storedEntry) int { return c.compare(a.Key, b.Key) })
	}
	switch {
	case len(c.run) > 0:
		c.entry, c.run = c.run[0], c.run[1:]
	case c.key != nil:
		c.entry = c.read()
	default:
		c.entry = storedEntry{}
	}
}

// read parses the current bbolt pair and advances the bbolt cursor.
func (c *cursor) read() storedEntry {
	mark := verifyEntry(c.raw, c.key, c.stored)
	d := digestOf(c.stored)
	c.digest = c.digest.plus(d)
	overflow, encoded := parseEntry(c.stored)
	sortKey := string(c.key[:min(len(c.key), inlineKeyBytes)]) + string(overflow)
	if current := c.key; c.isBackward {
		c.key, c.stored = c.raw.Prev()
		verifyOrder(c.key, current)
	} else {
		c.key, c.stored = c.raw.Next()
		verifyOrder(current, c.key)
	}
	return storedEntry{backing.Entry{Key: sortKey, Encoded: encoded}, d, mark}
}
