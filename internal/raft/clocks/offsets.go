package clocks

import "time"

// Offsets returns how far the wall clock of each other member is ahead of that of this node, as far as it is known. It is too
// little by the time that the member's last message took.
func (c *Clock) Offsets() map[uint64]time.Duration {
	own := c.Now().ahead()
	c.mu.Lock()
	defer c.mu.Unlock()
	offsets := make(map[uint64]time.Duration, len(c.members.heard))
	for id, s := range c.members.heard {
		offsets[id] = time.Duration(s.ahead - own)
	}
	return offsets
}
