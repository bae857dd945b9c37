package undo

import (
	"reflect"
	"slices"
	"unsafe"
)

// Change is a part of a [Node] that differs from its copy: a Go map, or one field of a struct. It
// includes their slices, so Undo and Redo have the same results on all replicas. Whether a part with
// equal contents is a Change can depend on capacities.
type Change struct {
	node          *Node
	before, after []image
}

// Target returns the address of the Go map or the pointer's target, and the type of a reference to it.
// Both are nil for the slices of a saved value that is no pointer.
func (c *Change) Target() (unsafe.Pointer, reflect.Type) { return c.node.target.at, c.node.of }

// IsIn reports whether the part belongs to n itself, and not to a descendant.
func (c *Change) IsIn(n *Node) bool { return c.node == n }

// IsShared reports whether several saved values reach the part. Call Changes for all of them first.
func (c *Change) IsShared() bool { return c.node.isShared }

// Undo restores the saved contents.
func (c *Change) Undo() {
	c.after = c.after[:0]
	for _, i := range c.before {
		c.after = append(c.after, i.copyAgain())
	}
	(&Checkpoint{Memory{images: c.before}, c.node.copies.omitted}).Restore()
}

// Redo reverts the last call of Undo.
func (c *Change) Redo() { (&Memory{images: c.after}).Restore() }

// Changes returns the changes in what a result of Save reaches, in no defined order. Values that share
// a part get the same Change for it. The Graph must not save anything afterwards, until Reset.
func (g *Graph) Changes(root *Node) []*Change {
	g.shareRoot(root)
	changes := root.findChanges()
	seen := map[*Node]bool{}
	for pending := slices.Clone(root.children); len(pending) > 0; pending = pending[1:] {
		if n := pending[0]; !seen[n] {
			seen[n] = true
			changes, pending = append(changes, n.findChanges()...), append(pending, n.children...)
		}
	}
	return changes
}

func (n *Node) findChanges() []*Change {
	switch {
	case n.hasChanges:
	case n.of != nil && n.of.Kind() == reflect.Pointer:
		n.addFields(n.of.Elem(), 0)
	default:
		n.addIfChanged(n.copies.memory.images)
	}
	n.hasChanges = true
	return slices.Clip(n.changes)
}

// addFields adds the changes in the variable at an offset of a pointer's target.
func (n *Node) addFields(t reflect.Type, offset uintptr) {
	if isSplittable(t) {
		for f := range t.Fields() {
			n.addFields(f.Type, offset+f.Offset)
		}
		return
	}

	images := n.copies.memory.images
	at, saved := unsafe.Add(n.target.at, offset), unsafe.Add(images[0].saved.UnsafePointer(), offset)
	part := []image{{block: block{at, 1, &Layout{of: t, size: t.Size()}}, saved: reflect.NewAt(t, saved)}}
	for _, i := range images[1:] {
		if i.origin-offset < t.Size() {
			part = append(part, i)
		}
	}
	n.addIfChanged(part)
}

func (n *Node) addIfChanged(part []image) {
	if slices.ContainsFunc(part, image.isChanged) {
		n.changes = append(n.changes, &Change{node: n, before: part})
	}
}

// isSplittable reports whether t is a struct with only exported fields. In another, such as a time, a
// mix of two values may be invalid.
func isSplittable(t reflect.Type) bool {
	isHidden := func(f reflect.StructField) bool { return !f.IsExported() && f.Name != "_" }
	return t.Kind() == reflect.Struct && !slices.ContainsFunc(slices.Collect(t.Fields()), isHidden)
}

// copyAgain returns an image with the current contents of i's block.
func (i image) copyAgain() image {
	if i.count >= 0 {
		live := reflect.SliceAt(i.elem.of, i.at, i.count)
		i.saved = reflect.AppendSlice(reflect.Zero(live.Type()), live)
		return i
	}

	i.saved = reflect.MakeMap(i.live.Type())
	for key, elem := range i.live.Seq2() {
		i.saved.SetMapIndex(key, elem)
	}
	return i
}
