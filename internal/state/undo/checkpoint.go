package undo

import (
	"reflect"
	"unsafe"
)

// A Checkpoint omits the fields with more elements than these. That decides a command's result, so
// the bounds must not change. They are lengths, because bytes and capacities differ between replicas.
const (
	sliceLengthMax = 1024
	mapLengthMax   = 64
)

// reusedBytes limits the copies whose memory a Checkpoint reuses.
const reusedBytes = 2 << 10

// Checkpoint holds a copy of what one value refers to. The zero value is empty.
//
// It omits some fields of that value or, if it is a pointer, of its target: long slices and Go maps,
// and those that contain a Map. Restore leaves them as they are, because their earlier contents
// differ between replicas: for example, the capacity decides whether append has overwritten an array.
// So long slices at a deeper level are copied, since restoring their parent could bring them back.
type Checkpoint struct {
	memory  Memory
	omitted []reflect.Value
}

// Save copies what the variable at refers to. c must be empty.
func (c *Checkpoint) Save(l *Layout, at unsafe.Pointer) {
	if l.hasTarget(at) {
		r, target := &l.references[0], *(*unsafe.Pointer)(at)
		c.memory.copyBlock(r, at, block{target, 1, r.elem})
		l, at = r.elem, target
	}

	for _, r := range l.maps {
		c.omitted = append(c.omitted, reflect.NewAt(r.of, unsafe.Add(at, r.offset)).Elem())
	}
	for i := range l.references {
		r := &l.references[i]
		if field := unsafe.Add(at, r.offset); r.elem.reachesMap || r.isLong(field) {
			c.omitted = append(c.omitted, reflect.NewAt(r.of, field).Elem())
		} else {
			c.memory.saveField(r, at)
		}
	}
}

// hasTarget reports whether the variable at is a pointer to mutable memory.
func (l *Layout) hasTarget(at unsafe.Pointer) bool {
	return l.of.Kind() == reflect.Pointer && !l.IsPlain() && *(*unsafe.Pointer)(at) != nil
}

func (r *reference) isLong(variable unsafe.Pointer) bool {
	if r.kind == reflect.Map {
		return reflect.NewAt(r.of, variable).Elem().Len() > mapLengthMax
	}
	return r.kind == reflect.Slice && len(*(*[]struct{})(variable)) > sliceLengthMax
}

// Restore writes the copies back.
func (c *Checkpoint) Restore() {
	for _, field := range c.omitted {
		defer field.Set(reflect.ValueOf(field.Interface()))
	}
	c.memory.Restore()
}

// Reset empties c. It keeps the memory of small copies, without their references, for the next Save.
func (c *Checkpoint) Reset() {
	images := c.memory.images
	if c.memory.Bytes > reusedBytes || cap(images) > retainedMax {
		images = nil
	}
	for n := range images {
		i := &images[n]
		switch i.at = nil; i.saved.Kind() {
		case reflect.Map:
			*i = image{}
		case reflect.Slice:
			i.saved.Clear()
		default:
			i.saved.Elem().SetZero()
		}
	}
	c.memory, c.omitted = Memory{images: images[:0]}, Truncate(c.omitted)
}
