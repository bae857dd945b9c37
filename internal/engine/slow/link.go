package slow

import (
	"encoding/binary"
	"sync"
	"time"
)

// Link measures the round trip to one peer, with timestamps that follow the Report in node heartbeats:
//
//	u64 the sender's clock │ u64 the receiver's last timestamp plus the time since it arrived, or 0
//
// Only an increase counts as a delay. Distance does not, because an operator may want a remote member to lead.
//
// Times are readings of one monotonic clock. A Link is safe for concurrent use.
type Link struct {
	mu sync.Mutex
	// offset converts this node's clock to the timestamp that the peer expects back. It is valid if hasOffset is set.
	offset    time.Duration
	hasOffset bool
	// hasSent prevents the use of a timestamp that an earlier run of this node has sent.
	hasSent bool
	// baseline is the shortest round trip so far, and shortest is that since TakeDelay. 0 means none.
	baseline, shortest time.Duration
}

// AppendTimestamps appends the timestamps for a heartbeat to the peer.
func (l *Link) AppendTimestamps(b []byte, now time.Duration) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	var echo time.Duration
	if l.hasOffset {
		echo = now + l.offset
	}
	l.hasSent = true
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, uint64(now)), uint64(echo))
}

// Receive records the timestamps of a heartbeat. A peer sends none if it has just restarted.
func (l *Link) Receive(timestamps []byte, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hasOffset = len(timestamps) >= 16; !l.hasOffset {
		return
	}
	l.offset = time.Duration(binary.LittleEndian.Uint64(timestamps)) - now
	echo := time.Duration(binary.LittleEndian.Uint64(timestamps[8:]))
	if echo == 0 || echo > now || !l.hasSent {
		return
	}
	roundTrip := min(max(1, now-echo), time.Duration(delayMax))
	if l.shortest == 0 || roundTrip < l.shortest {
		l.shortest = roundTrip
	}
	if l.baseline == 0 || roundTrip < l.baseline {
		l.baseline = roundTrip
	}
}

// TakeDelay returns by how much every round trip since the last call has exceeded the baseline. ok is false if there was none.
func (l *Link) TakeDelay() (delay time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delay, ok = l.shortest-l.baseline, l.shortest != 0
	l.shortest = 0
	return delay, ok
}
