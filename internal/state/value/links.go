package value

import (
	"sort"
	"unsafe"
)

// links restores the shared references of a state; see sharing.go.
//
// A state in memory that release 0.14 has written has no labels. There, each occurrence but the first
// has a note with the offset of the first in the encoded state.
type links struct {
	// targets holds every decoded pointer and Go map, by class.index and in the order of their offsets.
	// It is nil after the first label, because no state has both kinds of notes.
	targets []list[target]
	// others holds the targets of labels, and of offsets that are not in targets: the first occurrence
	// may be in a row on disk, in a skipped field, or in a field whose type has changed.
	others map[link]*[notesPerLink]unsafe.Pointer
}

type target struct {
	offset int
	at     unsafe.Pointer // nil until the target is complete
}

// link identifies notesPerLink consecutive notes.
type link struct {
	class *class
	index uint
}

const notesPerLink = 16

func (t *Type) newLinks() *links {
	return &links{
		targets: make([]list[target], len(t.classes)),
		others:  map[link]*[notesPerLink]unsafe.Pointer{},
	}
}

// isLinked reports whether the decoder restores the sharing of the next value.
func (t *Type) isLinked(d *decoder) bool {
	return t.class != nil && d.links != nil && d.recording == nil
}

// decodeTarget decodes a pointer or a Go map that is not nil, and records it for later offsets.
func (t *Type) decodeTarget(d *decoder, at unsafe.Pointer) {
	targets := &d.links.targets[t.class.index]
	i := targets.count
	addItem(targets, target{offset: d.discarded + d.at})
	t.decodeReferent(d, at)
	itemAt(targets, i).at = *t.target(at)
}

// decodeShared decodes the value that follows the note of a shared reference.
func (t *Type) decodeShared(d *decoder, at unsafe.Pointer, note int) {
	isLabel := note < 0
	if isLabel && d.links != nil {
		d.links.targets = nil
	}

	// A Sorted map has these notes if it was a Go map when the state was written.
	mustCopy := t.kind == KindSorted && (!isLabel || d.owner.isFieldOfState(at))
	if mustCopy || !t.isLinked(d) {
		t.decode(d, at)
		return
	}

	known := d.links.find(t.class, note)
	if *known == nil {
		t.decode(d, at)
		*known = *t.target(at)
		return
	}
	d.consume(nil)
	*t.target(at) = *known
}

// find returns the variable for the target of a note.
func (l *links) find(c *class, note int) *unsafe.Pointer {
	if l.targets != nil {
		targets := &l.targets[c.index]
		i := sort.Search(targets.count, func(i int) bool { return itemAt(targets, i).offset >= note })
		if i < targets.count && itemAt(targets, i).offset == note && itemAt(targets, i).at != nil {
			return &itemAt(targets, i).at
		}
	}

	key := link{c, uint(note) / notesPerLink}
	if l.others[key] == nil {
		l.others[key] = new([notesPerLink]unsafe.Pointer)
	}
	return &l.others[key][uint(note)%notesPerLink]
}

// list is a sequence that grows in blocks, so that a long one is never copied. It has functions
// instead of methods, which every package that can reach a Type would compile.
type list[T any] struct {
	blocks [][]T
	count  int
}

const blockItems = 1024

func addItem[T any](l *list[T], item T) {
	if l.count%blockItems == 0 {
		l.blocks = append(l.blocks, make([]T, 0, min(l.count, blockItems)))
	}
	last := &l.blocks[len(l.blocks)-1]
	*last = append(*last, item)
	l.count++
}

// itemAt returns an item. The result is valid until the next call of addItem.
func itemAt[T any](l *list[T], i int) *T { return &l.blocks[i/blockItems][i%blockItems] }
