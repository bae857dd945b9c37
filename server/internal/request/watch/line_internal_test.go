package watch

import "testing"

// runBatch repeats a rejected read after the rest of its batch, so indexes can decrease.
func TestChangeAfterTheRoundOpenedNeedsAnotherRound(t *testing.T) {
	n := &notifier{round: round{index: 10}}
	l := &line{results: map[int]int{}}
	n.activateLocked(l)

	l.record(&read{}, 1, 11)
	l.record(&read{}, 1, 10)
	n.grantTurnsLocked()

	if !n.hasWaitersChanged || !l.isActive {
		t.Errorf("round requested: %v, line active: %v; want both", n.hasWaitersChanged, l.isActive)
	}
}
