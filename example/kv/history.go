package main

// history holds a collection's identity and modification counters.
type history struct {
	made    uint64 // unique within the store, assigned at creation
	changes uint64 // number of elements added, replaced or removed; used by WATCH
	removed uint64 // number of elements removed; used by scan cursors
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
