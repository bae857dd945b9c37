package value

import (
	"reflect"
	"time"
	"unsafe"
)

// Guarded is the copy of a Sorted map whose elements have references. Its methods are called with the lock of the Freezer.
type Guarded interface {
	// Next calls f for the entries that no earlier call has passed, until f returns false. kept is what Guard.Keep has returned for
	// the element, or nil. The key and the element are as in Sorted.Each. Next reports whether f has ended it.
	Next(f func(key, elem reflect.Value, kept Kept) bool) bool
	// Close frees the copy. The map keeps nothing for it afterwards.
	Close()
}

// Kept appends an element as it was before a command got it.
type Kept func(*encoder)

// Guard writes a Guarded map, and encodes the elements that commands get before that. freezer.go describes how.
type Guard struct {
	freezer *Freezer
	of      *Type // the map
	path    string
	depth   int     // of the elements
	count   int     // of the entries
	entries Guarded // nil once the guard is closed
	past    *past   // of all guards of the frozen state; nil once the guard is closed
}

const (
	// A batch of the writer ends after batchBytes, or after batchTime if a command or a read waits.
	batchBytes = 256 << 10
	batchTime  = 500 * time.Microsecond
	// keptOverhead is about the memory that a kept element or reference takes beside its bytes.
	keptOverhead = 96
)

func (z *Frozen) newGuard(t *Type, at unsafe.Pointer, path string, depth int) *Guard {
	s := t.sorted(at)
	g := &Guard{freezer: z.freezer, past: z.past, of: t, path: path, depth: depth, count: s.Len()}
	g.entries = s.Guard(g)
	z.freezer.guards.Add(1)
	return g
}

// IsCommand reports whether a command runs while a frozen state is open. If so, the caller has the lock of the Freezer.
func (g *Guard) IsCommand() bool { return g.freezer.isCommand }

// Keep encodes an element, which must be addressable. An error fails the snapshot when the writer gets there, and never the command.
func (g *Guard) Keep(elem reflect.Value) Kept {
	e := g.encoder(make([]byte, 0, 32))
	references := g.past.keep(&e, g.of.elem, address(elem))
	encoded, err := e.out, e.err
	g.checkElement(len(encoded))
	if g.freezer.kept.Add(int64(len(encoded)+(1+references)*keptOverhead)) > waitBytesMax {
		g.freezer.giveUp(g.path, "a single command accessed more than "+mebibytes(waitBytesMax)+" of elements during a snapshot",
			"do not loop over a whole Map in a write or in Wake; maintain an index in a separate Map")
	}
	return func(e *encoder) {
		e.out = append(e.out, encoded...)
		e.fail(err)
	}
}

func (g *Guard) encoder(out []byte) encoder {
	return encoder{out: out, isState: true, isShort: true, depth: g.depth}
}

func (g *Guard) checkElement(bytes int) {
	if bytes > waitBytesMax {
		g.freezer.giveUp(g.path, "an element is larger than "+mebibytes(waitBytesMax), "split the element into smaller Map elements")
	}
}

// write appends the map, and does its I/O between the batches.
func (g *Guard) write(e *encoder) {
	e.head(majorMap, uint64(g.count))
	count := 0
	for hasMore := true; hasMore && e.err == nil; {
		batch := g.encoder(e.out)
		var n int
		n, hasMore = g.encodeBatch(&batch)
		e.out, count = batch.out, count+n
		e.fail(batch.err)
		e.flush()
		if g.freezer.isWanted.Swap(false) {
			time.Sleep(batchTime) // a mutex alone would let only a few commands in between two batches
		}
	}
	g.of.checkCount(e, g.count, count)
}

func (g *Guard) encodeBatch(e *encoder) (count int, hasMore bool) {
	g.freezer.mu.Lock()
	defer g.freezer.mu.Unlock()
	begun := time.Now()
	e.recall = &recall{past: g.past}
	hasMore = g.entries.Next(func(key, elem reflect.Value, kept Kept) bool {
		start := len(e.out)
		if g.of.key.encode(e, address(key)); kept != nil {
			kept(e)
		} else {
			g.of.elem.encode(e, address(elem))
		}
		g.checkElement(len(e.out) - start)
		count++
		return e.err == nil && len(e.out) < batchBytes && (!g.freezer.isWanted.Load() || time.Since(begun) < batchTime)
	})
	return count, hasMore
}

func (g *Guard) close() {
	g.freezer.mu.Lock()
	defer g.freezer.mu.Unlock()
	if g.entries != nil {
		g.entries.Close()
		g.entries, g.past = nil, nil
		g.freezer.guards.Add(-1)
	}
}

func closeGuards(guards []*Guard) {
	for _, g := range guards {
		g.close()
	}
}
