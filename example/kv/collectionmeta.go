package main

// collectionMeta holds a collection's identity and modification counters.
type collectionMeta struct {
	serial  uint64 // unique within the store, assigned at creation
	changes uint64 // number of elements added, replaced or removed; used by WATCH
	removed uint64 // number of elements removed; used by scan cursors
}

func (h *collectionMeta) meta() *collectionMeta { return h }

func (h *collectionMeta) countRemoval() {
	h.changes++
	h.removed++
}

func (h *collectionMeta) stamp() uint64 { return h.removed % (1 << stampBits) }

func (h *collectionMeta) since(stamp uint64) (uint64, bool) {
	return (h.removed - stamp) % (1 << stampBits), true
}

func (h *collectionMeta) write(out *writer) {
	out.uvarint(h.serial)
	out.uvarint(h.changes)
	out.uvarint(h.removed)
}

func (h *collectionMeta) read(in *reader) {
	h.serial, h.changes, h.removed = in.uvarint(), in.uvarint(), in.uvarint()
}
