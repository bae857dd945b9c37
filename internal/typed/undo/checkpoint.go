package undo

import "unsafe"

// checkpointValues is the number of latest calls of Save whose copies a Checkpoint is certain to
// have. Without a bound, a loop over a large table would double the memory of its rows. The bound
// decides a command's result, so it must not change, and counts values: sizes differ between replicas.
const checkpointValues = 10_000

// Checkpoint holds one copy of each block of memory. Unlike a [Memory], it restores a single value
// at a time. The zero value is empty. It is not safe for concurrent use.
type Checkpoint struct {
	// After every checkpointValues calls of Save, current replaces previous.
	current, previous map[block]image
	saves             int
}

// Save copies everything that the variable at refers to. It keeps earlier copies, unless replaces
// is set.
func (c *Checkpoint) Save(l *Layout, at unsafe.Pointer, replaces bool) {
	if c.saves%checkpointValues == 0 {
		c.current, c.previous = map[block]image{}, c.current
	}
	c.saves++

	m := Memory{skips: func(b block) bool { return !replaces && c.current[b].saved.IsValid() }}
	m.save(l, at)
	for _, i := range m.images {
		if earlier, ok := c.previous[i.block]; ok && !replaces {
			i = earlier
		}
		c.current[i.block] = i
	}
}

// Restore writes back the copies of everything that the variable at refers to. It restores each
// block before it follows that block's references.
func (c *Checkpoint) Restore(l *Layout, at unsafe.Pointer) {
	m := Memory{skips: func(b block) bool {
		if i, ok := c.current[b]; ok {
			i.restore()
		} else if i, ok := c.previous[b]; ok {
			i.restore()
		}
		return false
	}}
	m.save(l, at)
}
