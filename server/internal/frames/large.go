package frames

import "github.com/connectraft/connect/internal/protocol/wire"

// Kinds of frames that were read and not kept: they are larger than the limit, or than the memory that there
// is at the moment. No frame that is read has them.
const (
	frameTooLarge wire.Kind = 0
	frameNoMemory wire.Kind = 255
)

// readLarge takes memory for a frame out of the budget that all connections share, until the frame is
// there. One that cannot be taken is skipped: it concerns none of the other requests of the connection.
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
