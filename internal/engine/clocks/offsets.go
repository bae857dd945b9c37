package clocks

import "time"

// Offsets returns how far the wall clock of each member that was heard is ahead of this node's. Each offset is too
// low by the delay of the member's last message.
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
