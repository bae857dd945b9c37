package value

import (
	"sort"
	"unsafe"
)

// links restores the shared references of a state; see sharing.go.
type links struct {
	// targets holds every decoded pointer and Go map, by class.index and in the order of their offsets.
	targets []list[target]
	// others holds the targets of labels, and of offsets that are not in targets: the first occurrence
	// may be in a row on disk, in a skipped field, or in a field whose type has changed.
	others map[link]unsafe.Pointer
}

type target struct {
	offset int
	at     unsafe.Pointer // nil until the target is complete
}

type link struct {
	class *class
	note  int
}

func (t *Type) newLinks() *links {
	return &links{targets: make([]list[target], len(t.classes)), others: map[link]unsafe.Pointer{}}
}

// isLinked reports whether the decoder restores the sharing of the next value.
func (t *Type) isLinked(d *decoder) bool {
	return t.class != nil && d.links != nil && d.recording == nil
}

// decodeTarget decodes a pointer or a Go map that is not nil, and records it for later notes.
func (t *Type) decodeTarget(d *decoder, at unsafe.Pointer) {
	targets := &d.links.targets[t.class.index]
	i := targets.count
	addItem(targets, target{offset: d.discarded + d.at})
	t.decodeReferent(d, at)
	itemAt(targets, i).at = *(*unsafe.Pointer)(at)
}

// decodeShared decodes the value that follows the note of a shared reference.
func (t *Type) decodeShared(d *decoder, at unsafe.Pointer, note int) {
	if !t.isLinked(d) {
		t.decode(d, at)
		return
	}

	key, targets := link{t.class, note}, &d.links.targets[t.class.index]
	known := d.links.others[key]
	i := sort.Search(targets.count, func(i int) bool { return itemAt(targets, i).offset >= note })
	if i < targets.count && itemAt(targets, i).offset == note {
		known = itemAt(targets, i).at
	}

	if known == nil {
		t.decode(d, at)
		d.links.others[key] = *(*unsafe.Pointer)(at)
		return
	}
	d.consume(nil)
	*(*unsafe.Pointer)(at) = known
}
