package overview

import "fmt"

// MemoryFull is a member whose live heap is near its memory limit.
const MemoryFull Situation = "memory-full"

const memoryProblem = "memory is nearly full: writes that may grow the state are rejected"

// aboutMemory gives one advice for all members that are short of memory, because members with equal limits get there together.
func aboutMemory(rows []Row, ask string) []Advice {
	var full []uint64
	for _, r := range rows {
		if r.memoryFull && r.member {
			full = append(full, r.ID)
		}
	}
	if len(full) == 0 {
		return nil
	}
	who := "member"
	if len(full) > 1 {
		who = "members"
	}
	return []Advice{{Situation: MemoryFull, Text: fmt.Sprintf("Memory is nearly full on %s %s, so all members reject writes that may grow "+
		"the state. Delete data, or raise the limit (limits.memory, GOMEMLIMIT or the container limit) and restart the nodes one at a "+
		"time. If deletes are rejected too, stop the clients that add data, re-enable writes with this command, and then delete data:",
		who, IDs(full)), Command: "connect snapshot " + IDs(full) + ask}}
}
