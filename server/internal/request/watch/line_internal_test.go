package watch

import (
	"testing"
	"time"
)

// If the front of a line takes no jobs, a waiter behind it must not wait for the rate limit.
func TestOnlyALineThatIsServedInOrderPostponesReads(t *testing.T) {
	now := time.Now()
	for name, test := range map[string]struct {
		line  *line
		isDue bool
	}{
		"no grants":    {&line{}, true},
		"in order":     {&line{servedAt: now}, false},
		"out of order": {&line{servedAt: now, overtakenAt: now}, true},
	} {
		n := &notifier{hub: &Hub{options: Options{ElectionTimeout: time.Hour}}}
		n.postponed = map[*read]struct{}{}
		n.postponedWork.spend(now, time.Hour)
		n.round.due = []*read{{line: test.line, isDue: true}}

		n.scheduleWaitersLocked()
		if isDue := len(n.round.due) == 1; isDue != test.isDue {
			t.Errorf("%s: the read is in the round: %v, want %v", name, isDue, test.isDue)
		}
	}
}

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
