package slow

import (
	"encoding/binary"
	"time"

	"github.com/connectraft/connect/internal/system/codec"
)

// Report is what a node tells its peers about itself, in each node heartbeat:
//
//	uvarint sync, ns │ uvarint late, ns │ uvarint flags: 1 slow, 2 avoids leading, 4 stopping, 8 fallback, 16 cut off
type Report struct {
	Delays
	Slow   bool // a majority is clearly better off now
	Avoids bool // it is to get no leadership: it is slow, or was not long ago
	// Stopping is true if the node is shutting down or draining. Peers then transfer no leadership to it.
	Stopping bool
	// Fallback is true if the node avoids leading only because it was slow as a follower. A much slower leader may still rely on it.
	Fallback bool
	// CutOff is true if the node leads a group whose quorum is silent, and the receiver is among the silent peers.
	CutOff bool
}

const (
	flagSlow = 1 << iota
	flagAvoids
	flagStopping
	flagFallback
	flagCutOff
)

// MaySucceed reports whether the node may take over from a much slower leader.
func (r Report) MaySucceed() bool { return !r.Stopping && (!r.Avoids || r.Fallback) }

// delayMax keeps the arithmetic on the figures of a peer from overflowing.
const delayMax = uint64(time.Hour)

// Append appends the encoded report to b. A nil report appends nothing.
func (r *Report) Append(b []byte) []byte {
	if r == nil {
		return b
	}
	var flags uint64
	if r.Slow {
		flags |= flagSlow
	}
	if r.Avoids {
		flags |= flagAvoids
	}
	if r.Stopping {
		flags |= flagStopping
	}
	if r.Fallback {
		flags |= flagFallback
	}
	if r.CutOff {
		flags |= flagCutOff
	}
	b = binary.AppendUvarint(b, uint64(r.Sync))
	b = binary.AppendUvarint(b, uint64(r.Late))
	return binary.AppendUvarint(b, flags)
}

// ParseReport reads a report from the beginning of b. It returns nil if there is none, because the peer has just started.
func ParseReport(b []byte) (_ *Report, rest []byte) {
	d := codec.NewReader(b)
	sync, late, flags := d.Uvarint(), d.Uvarint(), d.Uvarint()
	if d.Failed() {
		return nil, nil
	}
	return &Report{Delays: Delays{Sync: time.Duration(min(sync, delayMax)), Late: time.Duration(min(late, delayMax))},
		Slow: flags&flagSlow != 0, Avoids: flags&flagAvoids != 0, Stopping: flags&flagStopping != 0,
		Fallback: flags&flagFallback != 0, CutOff: flags&flagCutOff != 0}, d.Rest()
}
