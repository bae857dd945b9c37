package main

// history counts what has happened to a collection.
type history struct {
	made    uint64 // the collection's serial number in the store
	changes uint64 // how many elements were added, replaced or removed, for WATCH
	removed uint64 // how many were removed, for the cursors of its scans
}

func (h *history) past() *history { return h }

func (h *history) countRemoval() {
	h.changes++
	h.removed++
}

func (h *history) stamp() uint64 { return h.removed % (1 << stampBits) }

func (h *history) since(stamp uint64) (uint64, bool) {
	return (h.removed - stamp) % (1 << stampBits), true
}

func (h *history) write(out *writer) {
	out.number(h.made)
	out.number(h.changes)
	out.number(h.removed)
}

func (h *history) read(in *reader) {
	h.made, h.changes, h.removed = in.number(), in.number(), in.number()
}
