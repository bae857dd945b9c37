package wire

import (
	"errors"
	"fmt"
)

var (
	// ErrPreamble: the other side does not speak this protocol, or not this version of it. The
	// connection is of no use.
	ErrPreamble = errors.New("wire: invalid preamble or unsupported protocol version")
	// ErrChecksum: a frame was damaged on its way. What follows it cannot be trusted, so the
	// connection must be closed.
	ErrChecksum = errors.New("wire: frame checksum mismatch")
	// ErrFrame: a frame has a valid checksum, but its content does not match its kind. The sender is at fault.
	ErrFrame = errors.New("wire: malformed frame")
	// ErrCommand: the bytes are not an encoded command.
	ErrCommand = errors.New("wire: malformed command")
)

// SizeError is returned for a frame whose declared size is out of range, before any memory is
// taken for it. The connection must be closed.
type SizeError struct {
	Declared uint32
	Limit    int // the largest frame the reader takes
}

func (e *SizeError) Error() string {
	return fmt.Sprintf("wire: invalid frame size of %d bytes: want %d to %d", e.Declared, bodyMin, e.Limit)
}
