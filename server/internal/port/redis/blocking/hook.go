package blocking

import (
	"encoding/binary"
	"time"

	"github.com/connectraft/connect/internal/engine/firstbyte"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/statemachine"
)

// LastChangeQuery is the read used to watch the entire state. No command starts with this byte, so clients cannot send it.
//
// The response is two 8-byte integers: the index of the last entry that may have changed the state (or unknownIndex), and the
// number of restores, so that each restore changes the response. Both may differ between nodes, so they must not affect a command's
// result.
const LastChangeQuery = firstbyte.LastChange

// unknownIndex means that nothing has been applied since a restore.
const unknownIndex = 1<<64 - 1

// Hook records the last change of a state machine. It runs in the apply stage.
type Hook struct {
	nextDeadline   func() time.Time
	deadlineBefore time.Time // the result of nextDeadline before the current command
	changedAt      uint64
	restores       uint64
}

// NewHook returns the hook for a state machine, or nil if no command of the table can block. Only RESP commands can, and their
// machines come from statemachine.FromStateMachine, which provides NextWake.
func NewHook(table commands.Table, m statemachine.Machine) *Hook {
	if !table.HasWaits() {
		return nil
	}
	return &Hook{nextDeadline: m.(typed.Scheduler).NextWake}
}

// BeforeApply saves the next timer deadline, so that AfterApply can detect that a Waker ran before the command.
func (h *Hook) BeforeApply() { h.deadlineBefore = h.nextDeadline() }

// AfterApply counts every command as a change, except one that blocked: otherwise blocked commands would wake each other forever.
func (h *Hook) AfterApply(index uint64, response []byte) {
	switch {
	case !commands.IsWait(response), !h.nextDeadline().Equal(h.deadlineBefore):
		h.changedAt = index
	case h.changedAt == unknownIndex:
		h.changedAt = index - 1
	}
}

// BeforeRestore counts a restore as a change at an unknown index.
func (h *Hook) BeforeRestore() {
	h.changedAt = unknownIndex
	h.restores++
}

// LastChange returns the response to LastChangeQuery.
func (h *Hook) LastChange() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, h.changedAt), h.restores)
}

// lastChange returns the latest index at which the state may have changed, given the response to LastChangeQuery at an index.
func lastChange(response []byte, index uint64) uint64 {
	return min(binary.BigEndian.Uint64(response), index)
}
