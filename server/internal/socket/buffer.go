package socket

import (
	"errors"
	"io"

	"golang.org/x/sync/semaphore"
)

const (
	firstBytes = 512      // what an idle connection has that has sent little
	LargeBytes = 64 << 10 // a buffer that had to grow beyond this is given back when it is empty
)

// Buffer holds what a client has sent and the server has not used yet. It grows when it is full, so its size
// is at most twice what the client really sent for one command, whatever it announced. What it
// grows beyond LargeBytes comes out of a budget that all connections share.
type Buffer struct {
	b           []byte
	start, end  int
	budget      *semaphore.Weighted
	reserved    int64 // of the budget
	HasDeadline bool  // the first unused byte belongs to a command whose time to arrive has begun
}

func NewBuffer(budget *semaphore.Weighted) *Buffer {
	return &Buffer{b: make([]byte, firstBytes), budget: budget}
}

// Release gives the memory back; the buffer is not used after it.
func (in *Buffer) Release() {
	in.budget.Release(in.reserved)
	in.b, in.reserved = nil, 0
}

// Unused returns what is there; it is valid until the next call of fill.
func (in *Buffer) Unused() []byte { return in.b[in.start:in.end] }

// Use marks the first n bytes of unused as used.
func (in *Buffer) Use(n int) {
	in.start += n
	in.HasDeadline = false
}

// IsLarge reports whether a command has begun that takes memory out of the budget, or may with the next
// call of fill.
func (in *Buffer) IsLarge() bool {
	n := in.end - in.start
	return n > LargeBytes/2 || n > 0 && in.reserved > 0
}

// ErrNoMemory: the budget for large commands is used up at the moment.
var ErrNoMemory = errors.New("OVERLOADED too many large commands are arriving; not applied, try again later")

// Fill reads once from r; it waits until at least one byte is there. After ErrNoMemory nothing was
// read.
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
	// A full buffer of a client that sends many short commands at a time holds the first bytes of one at its end.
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
