package typed

import (
	"encoding/binary"
	"fmt"
	"io"
)

// The first byte of a snapshot whose state is encoded by package value.
const (
	StateFormat = 1
	// SuspendedStateFormat replaces StateFormat while timers are suspended; see [SuspendingTick].
	SuspendedStateFormat = 2
	// graceStateFormat is followed by one of the other formats, a little-endian u32 length, and StateHeader.Grace.
	graceStateFormat = 3
	// pausedStateFormat replaces StateFormat while only the builds of indexes are paused; see [IndexPausingTick].
	pausedStateFormat = 4
)

// StateHeader precedes the encoded state in a snapshot.
type StateHeader struct {
	// At most one of IsSuspended and PausesIndexes is set.
	IsSuspended, PausesIndexes bool
	// Grace holds the recent outages, and is empty unless a timer has a grace period.
	Grace []byte
}

// Encode returns the header in the oldest format that can hold it.
func (h StateHeader) Encode() []byte {
	format := byte(StateFormat)
	if h.IsSuspended {
		format = SuspendedStateFormat
	} else if h.PausesIndexes {
		format = pausedStateFormat
	}
	if len(h.Grace) == 0 {
		return []byte{format}
	}
	return append(binary.LittleEndian.AppendUint32([]byte{graceStateFormat, format}, uint32(len(h.Grace))), h.Grace...)
}

// ReadStateHeader reads the result of Encode, and nothing after it.
func ReadStateHeader(r io.Reader) (h StateHeader, err error) {
	var head [5]byte
	if _, err := io.ReadFull(r, head[:1]); err != nil {
		return h, err
	}
	if head[0] == graceStateFormat {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return h, err
		}
		if h.Grace, err = io.ReadAll(io.LimitReader(r, int64(binary.LittleEndian.Uint32(head[1:])))); err != nil {
			return h, err
		}
	}
	h.IsSuspended, h.PausesIndexes = head[0] == SuspendedStateFormat, head[0] == pausedStateFormat
	if head[0] != StateFormat && !h.IsSuspended && !h.PausesIndexes {
		return h, fmt.Errorf("unsupported snapshot format %d: this binary supports formats up to %d", head[0], pausedStateFormat)
	}
	return h, nil
}
