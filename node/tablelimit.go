package node

import "math"

// tablePercent is the share of the memory limit for the sessions of all groups, and again for their idempotency keys.
const tablePercent = 10

// tableLimit implements drive.Tables.Limit. Each replica gets an equal part, because a node cannot evict from the groups that it
// does not lead, and so could not reclaim memory that one of them had borrowed.
func (n *Node) tableLimit() int64 {
	limit := n.options.Memory.Limit()
	if limit == 0 {
		return math.MaxInt64
	}
	return limit / 100 * tablePercent / max(1, n.groups.count.Load())
}
