package overview

import (
	"cmp"
	"fmt"
	"strings"
)

// MemoryFull means that a member's live heap is close to its memory limit.
const MemoryFull Situation = "memory-full"

// IgnoreFullMemory returns a copy of responses in which no member's memory is full. It applies to responses and not to rows,
// because a row records only a member's first problem, and full memory must not hide another.
func IgnoreFullMemory(responses []Response) (copied []Response) {
	for _, a := range responses {
		if a.Status != nil {
			a.Status = new(*a.Status)
			a.Status.Memory.Full = false
		}
		copied = append(copied, a)
	}
	return copied
}

// memoryAdvice returns one entry for all members that are low on memory, because equal limits are reached at the same time.
func memoryAdvice(rows []Row, adminArg string) []Advice {
	var full []uint64
	var causes strings.Builder
	var timersSuspended, effectsPaused bool
	for _, r := range rows {
		if !r.memory.Full || !r.member {
			continue
		}
		full = append(full, r.ID)
		timersSuspended = timersSuspended || r.memory.TimersSuspended
		effectsPaused = effectsPaused || r.memory.EffectsPaused
		cause := cmp.Or(r.memory.Cause, "delete data, or raise the limit") // release 0.4 reports no cause
		fmt.Fprintf(&causes, "On member %d, %s. ", r.ID, cause)
	}
	if len(full) == 0 {
		return nil
	}
	who := "member"
	if len(full) > 1 {
		who = "members"
	}
	text := fmt.Sprintf("Memory is nearly full on %s %s, so all members reject writes that may grow the state. ", who, IDs(full))
	switch {
	case effectsPaused:
		text += "The heap kept growing, so any timers are suspended and any effects are paused. "
	case timersSuspended:
		text += "The heap kept growing, so any timers are suspended. "
	}
	text += causes.String() + "To raise the limit, change limits.memory, GOMEMLIMIT or the container limit, and restart the nodes one " +
		"at a time, running \"connect status --wait --may-be-full\" after each restart. If the deletes, timers or effects " +
		"that would free memory are blocked too, stop the clients that add data, and unblock them with this command:"
	return []Advice{{Situation: MemoryFull, Text: text, Command: "connect snapshot " + IDs(full) + adminArg}}
}
