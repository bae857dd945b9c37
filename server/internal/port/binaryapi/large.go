package binaryapi

import "github.com/connectraft/connect/internal/protocol/wire"

// These pseudo-kinds mark a frame that was skipped because it exceeded the size limit or the memory budget. They never appear on
// the wire.
const (
	frameTooLarge wire.Kind = 0
	frameNoMemory wire.Kind = 255
)

// readLarge reads a frame, reserving its size from the shared budget until it has arrived. A frame that does not fit is skipped
// without affecting the connection's other requests.
func (c *connection) readLarge(length int64, limit int) (f wire.Frame, err error) {
	memory := c.backend.Memory
	mayBeLayouts := length <= wire.LayoutsBytesMax && c.isLoggedIn()
	switch {
	case length > int64(limit) && mayBeLayouts: // limits.command does not apply to those
		if f, err = wire.ReadFrame(c.in, wire.LayoutsBytesMax); !f.IsLayouts() {
			f = wire.Frame{ID: f.ID, Kind: frameTooLarge}
		}
		return f, err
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
