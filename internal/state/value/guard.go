package value

import (
	"reflect"
	"time"
	"unsafe"
)

// Guarded is a frozen copy of a Sorted map whose elements contain references. Its methods require the Freezer's lock.
type Guarded interface {
	// Next resumes the iteration, calling f until it returns false, and reports whether f stopped it. kept is the result of
	// Guard.Preserve for the element, or nil. See Sorted.Each for key and elem. The copy releases the entries that f has received.
	Next(f func(key, elem reflect.Value, kept Preserved) bool) bool
	// Preview returns a view whose Next does not advance this one. It is not closed.
	Preview() Guarded
	// Close frees the copy, and stops the map from preserving elements for it.
	Close()
}

// Preserved appends the encoding that an element had before a command accessed it.
type Preserved func(*encoder)

// Guard writes a Guarded map, and preserves the elements that commands access in the meantime. See freezer.go.
//
// Invariants:
//
//   - Each element of the frozen map is preserved before a command first obtains it. The writer uses that encoding if there is one.
//     Otherwise it encodes the element itself, with the preimages of the references that commands have reached by other paths.
//   - The Freezer's lock guards entries and preimages. The other fields are constant, and describe the map at the freeze.
//   - The live map keeps pointing to a closed Guard, so IsCommand must work after close. Preserve must not be called then.
type Guard struct {
	freezer   *Freezer
	of        *Type // the map's type
	path      string
	field     *field     // see encoder.field
	depth     int        // nesting depth of the elements
	count     int        // number of entries
	entries   Guarded    // nil once the guard is closed
	preimages *preimages // shared by all guards of a Frozen; nil once the guard is closed
}

const (
	// The snapshot writer releases the lock after batchBytes, or after maxBatchDuration if a command or read is waiting.
	batchBytes       = 256 << 10
	maxBatchDuration = 500 * time.Microsecond
	// keptOverhead estimates the memory overhead of one preserved element or reference.
	keptOverhead = 96
)

func (z *Frozen) newGuard(t *Type, at unsafe.Pointer, path string, in *field, depth int) *Guard {
	s := t.sorted(at)
	g := &Guard{freezer: z.freezer, preimages: z.preimages, of: t, path: path, field: in, depth: depth, count: s.Len()}
	g.entries = s.Guard(g)
	z.freezer.guards.Add(1)
	return g
}

// IsCommand reports whether a command is running while a Frozen is open. If so, the caller holds the Freezer's lock.
func (g *Guard) IsCommand() bool { return g.freezer.isCommand }

// Preserve saves an element, which must be addressable, by encoding it. An error fails the snapshot, never the command.
func (g *Guard) Preserve(elem reflect.Value) Preserved {
	e := g.encoder(make([]byte, 0, 32))
	references := g.preimages.keep(&e, g.of.elem, address(elem))
	piece, err := encoded{bytes: e.out, marks: e.marks()}, e.err
	g.checkElement(len(piece.bytes))
	overhead := (1+references)*keptOverhead + len(piece.marks)*int(unsafe.Sizeof(mark{}))
	if g.freezer.kept.Add(int64(len(piece.bytes)+overhead)) > waitBytesMax {
		g.freezer.disable(modeBlock, g.path,
			"a single command accessed more than "+mebibytes(waitBytesMax)+" of elements during a snapshot",
			"do not loop over a whole Map in a write or in Wake; maintain an index in a separate Map")
	}
	return func(e *encoder) {
		e.appendEncoded(piece)
		e.fail(err)
	}
}

func (g *Guard) encoder(out []byte) encoder {
	return encoder{out: out, isState: true, omitsZeros: true, depth: g.depth, field: g.field}
}

func (g *Guard) checkElement(bytes int) {
	if bytes > waitBytesMax {
		g.freezer.disable(modeBlock, g.path, "an element is larger than "+mebibytes(waitBytesMax),
			"split the element into smaller Map elements")
	}
}

// scan is the first pass of an exact encoding.
func (g *Guard) scan(e *encoder) {
	if !g.of.elem.hasTargets {
		return
	}
	g.freezer.mu.Lock()
	entries := g.entries.Preview()
	g.freezer.mu.Unlock()

	g.inBatches(e, entries, func(batch *encoder, _, elem reflect.Value, kept Preserved) {
		if kept != nil {
			kept(batch)
			batch.out = batch.out[:0]
		} else {
			batch.visitPart(g.of.elem, nil, address(elem))
		}
	})
}

// write encodes the map.
func (g *Guard) write(e *encoder) {
	e.head(majorMap, uint64(g.count))
	count := 0
	g.inBatches(e, g.entries, func(batch *encoder, key, elem reflect.Value, kept Preserved) {
		start := len(batch.out)
		if g.of.key.encode(batch, address(key)); kept != nil {
			kept(batch)
		} else {
			g.of.elem.encode(batch, address(elem))
		}
		g.checkElement(len(batch.out) - start)
		count++
	})
	g.of.checkCount(e, g.count, count)
}

// entryVisitor receives the arguments of Guarded.Next, with the encoder of the current batch.
type entryVisitor func(batch *encoder, key, elem reflect.Value, kept Preserved)

// inBatches visits the entries under the Freezer's lock, and performs I/O between batches without it.
func (g *Guard) inBatches(e *encoder, entries Guarded, visit entryVisitor) {
	for hasMore := true; hasMore && e.err == nil; {
		batch := g.encoder(e.out)
		batch.notes, batch.sharing, batch.flushed = e.notes, e.sharing, e.flushed
		hasMore = g.visitBatch(&batch, entries, visit)
		e.out = batch.out
		e.fail(batch.err)
		e.flush()
		if g.freezer.isContended.Swap(false) {
			time.Sleep(maxBatchDuration) // yield, or only a few commands would acquire the mutex between batches
		}
	}
}

func (g *Guard) visitBatch(e *encoder, entries Guarded, visit entryVisitor) (hasMore bool) {
	g.freezer.mu.Lock()
	defer g.freezer.mu.Unlock()
	started := time.Now()
	if p := g.preimages; len(p.known) > 0 || len(p.copied) > 0 { // otherwise no reference needs a lookup
		e.cowState = &cowState{preimages: p}
	}
	return entries.Next(func(key, elem reflect.Value, kept Preserved) bool {
		visit(e, key, elem, kept)
		isOverdue := g.freezer.isContended.Load() && time.Since(started) >= maxBatchDuration
		return e.err == nil && len(e.out) < batchBytes && !isOverdue
	})
}

func (g *Guard) close() {
	g.freezer.mu.Lock()
	defer g.freezer.mu.Unlock()
	if g.entries != nil {
		g.entries.Close()
		g.entries, g.preimages = nil, nil
		g.freezer.guards.Add(-1)
	}
}

func closeGuards(guards []*Guard) {
	for _, g := range guards {
		g.close()
	}
}
