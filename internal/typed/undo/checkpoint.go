package undo

import "unsafe"

// Checkpoint holds one copy of each block of memory. Unlike a [Memory], it restores a single value
// at a time. It is not safe for concurrent use.
type Checkpoint map[block]image

// Save copies everything that the variable at refers to. It keeps earlier copies, unless replaces
// is set.
func (c Checkpoint) Save(l *Layout, at unsafe.Pointer, replaces bool) {
	m := Memory{skips: func(b block) bool { return !replaces && c[b].saved.IsValid() }}
	m.save(l, at)
	for _, i := range m.images {
		c[i.block] = i
	}
}

// Restore writes back the copies of everything that the variable at refers to. It restores each
// block before it follows that block's references.
func (c Checkpoint) Restore(l *Layout, at unsafe.Pointer) {
	m := Memory{skips: func(b block) bool {
		if i, ok := c[b]; ok {
			i.restore()
		}
		return false
	}}
	m.save(l, at)
}
