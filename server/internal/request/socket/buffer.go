package socket

import (
	"errors"
	"io"
)

const (
	firstBytes = 512      // the size at first
	LargeBytes = 64 << 10 // input beyond this size counts against the budget; such a buffer shrinks when it is empty
)

// Buffer holds the input of a client that the server has not used yet. It grows only when it is full, so it is at most
// twice as large as what the client really sent for one command, whatever size the client announced. A buffer beyond
// LargeBytes takes its memory from a budget that all connections share.
type Buffer struct {
	b           []byte
	start, end  int
	budget      *Budget
	reserved    int64 // of the budget
	HasDeadline bool  // the caller has set a deadline for the command at the front; Use clears it
}

// NewBuffer makes a small, empty buffer.
func NewBuffer(budget *Budget) *Buffer {
	return &Buffer{b: make([]byte, firstBytes), budget: budget}
}

// Release returns the memory to the budget. The buffer must not be used afterwards.
func (in *Buffer) Release() {
	in.budget.Release(in.reserved)
	in.b, in.reserved = nil, 0
}

// Unread returns the buffered bytes. They are valid until the next call of Fill.
func (in *Buffer) Unread() []byte { return in.b[in.start:in.end] }

// Use drops the first n bytes of Unused.
func (in *Buffer) Use(n int) {
	in.start += n
	in.HasDeadline = false
}

// IsLarge reports whether the buffer holds the start of a command that takes memory from the budget, or may with the
// next Fill.
func (in *Buffer) IsLarge() bool {
	n := in.end - in.start
	return n > LargeBytes/2 || n > 0 && in.reserved > 0
}

// Shrink returns the memory to the budget if the unused bytes need none of it, and reports whether the buffer holds none now. Earlier
// results of Unused stay valid.
func (in *Buffer) Shrink() bool {
	if rest := in.Unread(); in.reserved > 0 && len(rest) <= LargeBytes {
		in.Release()
		size := firstBytes
		for size < len(rest) { // by doubling, as makeRoom expects
			size *= 2
		}
		in.b = make([]byte, size)
		in.start, in.end = 0, copy(in.b, rest)
	}
	return in.reserved == 0
}

// ErrNoMemory means that the budget for large commands is used up at the moment.
var ErrNoMemory = errors.New("OVERLOADED too many large commands are arriving; not applied, try again later")

// Fill reads once from r, and waits for at least one byte. After ErrNoMemory nothing was read.
func (in *Buffer) Fill(r io.Reader) error {
	if !in.makeRoom() {
		return ErrNoMemory
	}
	n, err := r.Read(in.b[in.end:])
	in.end += n
	if n > 0 {
		return nil
	}
	if err == nil {
		err = io.ErrNoProgress
	}
	return err
}

// makeRoom leaves room after the unused bytes; false means that there is no memory for it.
func (in *Buffer) makeRoom() bool {
	if in.start == in.end {
		in.reset()
		return true
	}
	if in.end < len(in.b) {
		return true
	}
	to := in.b
	// Beyond LargeBytes, grow only for a large command: a pipeline of short commands also fills the buffer, and leaves
	// just the start of one at its end.
	if size := 2 * len(in.b); size <= LargeBytes || in.end-in.start > len(in.b)/2 {
		if size > LargeBytes {
			more := int64(size) - in.reserved
			if !in.budget.TryAcquire(more) {
				return false
			}
			in.reserved += more
		}
		to = make([]byte, size)
	}
	in.end = copy(to, in.b[in.start:in.end])
	in.start, in.b = 0, to
	return true
}

// reset begins at the front of the empty buffer.
func (in *Buffer) reset() {
	wasFull := in.end == len(in.b)
	in.start, in.end = 0, 0
	if len(in.b) > LargeBytes {
		in.Release()
		in.b = make([]byte, firstBytes)
	} else if wasFull && len(in.b) < LargeBytes {
		in.b = make([]byte, 2*len(in.b)) // the client sends more at a time than fits
	}
}
