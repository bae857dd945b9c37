package socket

import (
	"errors"
	"io"
)

const (
	initialBytes = 512
	LargeBytes   = 64 << 10 // larger buffers count against the budget, and shrink when empty
)

// Buffer holds unconsumed client input. It grows only when full, so it is at most twice the size of the data actually received for
// a command, regardless of the declared length. Buffers larger than LargeBytes draw on a budget shared by all connections.
type Buffer struct {
	b           []byte
	start, end  int
	budget      *Budget
	reserved    int64 // bytes acquired from budget
	HasDeadline bool  // set by the caller once the first buffered command has a deadline; cleared by Use
}

// NewBuffer returns a small, empty buffer.
func NewBuffer(budget *Budget) *Buffer {
	return &Buffer{b: make([]byte, initialBytes), budget: budget}
}

// Release returns the memory to the budget. The buffer must not be used afterwards.
func (in *Buffer) Release() {
	in.budget.Release(in.reserved)
	in.b, in.reserved = nil, 0
}

// Unread returns the buffered bytes. They are valid until the next call of Fill.
func (in *Buffer) Unread() []byte { return in.b[in.start:in.end] }

// Use consumes the first n bytes of Unread.
func (in *Buffer) Use(n int) {
	in.start += n
	in.HasDeadline = false
}

// IsLarge reports whether the buffer holds a partial command that counts against the budget, or may after the next Fill.
func (in *Buffer) IsLarge() bool {
	n := in.end - in.start
	return n > LargeBytes/2 || n > 0 && in.reserved > 0
}

// Shrink releases the reservation if the unread bytes fit in a small buffer, and reports whether nothing is reserved now. Slices
// returned by Unread remain valid.
func (in *Buffer) Shrink() bool {
	if rest := in.Unread(); in.reserved > 0 && len(rest) <= LargeBytes {
		in.Release()
		size := initialBytes
		for size < len(rest) { // ensureSpace expects a power of two
			size *= 2
		}
		in.b = make([]byte, size)
		in.start, in.end = 0, copy(in.b, rest)
	}
	return in.reserved == 0
}

// ErrNoMemory means that the budget for large commands is temporarily exhausted.
var ErrNoMemory = errors.New("OVERLOADED too many large commands are arriving; not applied, try again later")

// Fill reads once from r, blocking until at least one byte arrives. If it returns ErrNoMemory, it has read nothing.
func (in *Buffer) Fill(r io.Reader) error {
	if !in.ensureSpace() {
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

// ensureSpace compacts or grows the buffer if it is full. It returns false if the budget is exhausted.
func (in *Buffer) ensureSpace() bool {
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

func (in *Buffer) reset() {
	wasFull := in.end == len(in.b)
	in.start, in.end = 0, 0
	if len(in.b) > LargeBytes {
		in.Release()
		in.b = make([]byte, initialBytes)
	} else if wasFull && len(in.b) < LargeBytes {
		in.b = make([]byte, 2*len(in.b)) // the last read filled the buffer
	}
}
