package drive

import (
	"errors"
	"fmt"
	"testing"

	"github.com/connectraft/connect/internal/system/memory"
)

// fakeHeap is a Heap that the test controls.
type fakeHeap struct {
	pressure memory.Pressure
	// lacksMemory rejects new copies, and mustDrop ends those that are being written.
	lacksMemory, mustDrop bool
	// held counts the open reservations for copies, and paced the calls of Pace.
	held, paced int
}

func (h *fakeHeap) Pressure() memory.Pressure { return h.pressure }
func (h *fakeHeap) Reserve(_, _ int64) bool   { return true }
func (h *fakeHeap) Unreserve(int64)           {}
func (h *fakeHeap) MustDropCopies() bool      { return h.mustDrop }
func (h *fakeHeap) Pace()                     { h.paced++ }

func (h *fakeHeap) ReserveCopy(int64) (release func()) {
	if h.lacksMemory {
		return nil
	}
	h.held++
	return func() { h.held-- }
}

// Earlier releases recognize only the code for a full disk, and treat any new code as an unknown outcome.
func TestMemoryFullIsEncodedAsDiskFull(t *testing.T) {
	sent := fmt.Errorf("%w on node 2", ErrMemoryFull)
	if replyOf(sent) != replyOf(ErrDiskFull) {
		t.Errorf("the code is %d, want %d", replyOf(sent), replyOf(ErrDiskFull))
	}
	if got := leaderError(replyOf(sent), sent.Error()); !errors.Is(got, ErrMemoryFull) || got.Error() != sent.Error() {
		t.Errorf("received %v, want %v", got, sent)
	}
	if got := leaderError(replyOf(ErrDiskFull), ErrDiskFull.Error()); !errors.Is(got, ErrDiskFull) {
		t.Errorf("received %v, want %v", got, ErrDiskFull)
	}
}

// Heartbeats encode memory pressure in the high bits of the disk level byte. Of those, release 0.4 sends and reads only the highest.
func TestPressureSharesAByteWithTheDiskLevel(t *testing.T) {
	const diskLevel = 4
	for pressure, bits := range []uint8{0, 0x80, 0xa0, 0xc0} {
		sent := diskLevel | encodePressure(uint8(pressure))
		if sent != diskLevel|bits || decodePressure(sent) != uint8(pressure) || sent&heartbeatDiskMask != diskLevel {
			t.Errorf("pressure %d is sent as %#x, and received as %d", pressure, sent, decodePressure(sent))
		}
	}
}

// A follower that catches up applies new entries as fast as a replay does.
func TestEveryEntryIsPaced(t *testing.T) {
	const replayed, entries = 3, 5
	c, heap := newTestMember(t), new(fakeHeap)
	c.Node.Memory.Heap = heap
	c.Startup.commitAtStart.Store(c.Applier.Applied() + replayed)

	c.apply(entries)
	if heap.paced != entries {
		t.Errorf("%d entries were paced, want %d", heap.paced, entries)
	}
}
