package binaryapi

import "github.com/connectraft/connect/internal/protocol/wire"

// These kinds mark a frame that was skipped, because it exceeds the limit or the memory that is free. No frame on the
// wire has them.
const (
	frameTooLarge wire.Kind = 0
	frameNoMemory wire.Kind = 255
)

// readLarge reads a frame with memory from the budget of all clients, which it holds until the frame has arrived. A
// frame that does not fit is skipped, and the other requests of the connection go on.
func (c *connection) readLarge(length int64, limit int) (f wire.Frame, err error) {
	memory := c.backend.Memory
	switch {
	case length > int64(limit):
		f.Kind = frameTooLarge
	case !memory.TryAcquire(length):
		f.Kind = frameNoMemory
	default:
		defer memory.Release(length)
		return wire.ReadFrame(c.in, limit)
	}
	f.ID, err = wire.SkipFrame(c.in)
	return f, err
}
