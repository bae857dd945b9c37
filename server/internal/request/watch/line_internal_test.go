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

	l.record(&read{notifier: n}, 1, 11)
	l.record(&read{notifier: n}, 1, 10)
	n.grantTurnsLocked()

	if !n.hasWaitersChanged || !l.isActive {
		t.Errorf("round requested: %v, line active: %v; want both", n.hasWaitersChanged, l.isActive)
	}
}

// waitingLine is a line whose reads are executed by the test.
type waitingLine struct {
	*line
	notifier *notifier
}

func newWaitingLine() waitingLine {
	return waitingLine{&line{results: map[int]int{}}, new(notifier)}
}

// join adds a waiter with a read of its own, which has returned available at index 1.
func (l waitingLine) join(available int) *watcher {
	w := &watcher{stream: new(Stream), read: &read{notifier: l.notifier, line: l.line}, isEvaluated: true}
	w.queued = l.waiters.PushBack(w)
	l.execute(w, available, 1)
	return w
}

func (l waitingLine) execute(w *watcher, available int, index uint64) {
	l.record(w.read, available, index)
	w.read.index = index
}

func (l waitingLine) openRound(index uint64) {
	l.notifier.round = round{isOpen: true, index: index}
	l.pruneTurns(index, time.Time{})
}

// closeRound reports whether the line needs another round.
func (l waitingLine) closeRound() bool {
	l.notifier.hasWaitersChanged = false
	l.notifier.activateLocked(l.line)
	l.notifier.grantTurnsLocked()
	return l.notifier.hasWaitersChanged
}

// All three waiters have the same condition. The first takes a job, and the reads of the other two
// then observe different states in the round that opens at index 2.
func TestWaiterDoesNotOvertakeBecauseOfATakenJob(t *testing.T) {
	type result struct {
		available int
		index     uint64
	}
	for name, test := range map[string]struct {
		jobs                 int
		hasFirstLeft         bool
		first, second, third result
	}{
		"another job arrives":                    {1, true, result{}, result{0, 2}, result{1, 3}},
		"another job arrives before it leaves":   {1, false, result{0, 2}, result{0, 2}, result{1, 3}},
		"the job is taken between the two reads": {2, false, result{2, 2}, result{1, 3}, result{2, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			l := newWaitingLine()
			first := l.join(test.jobs)
			l.openRound(1)
			l.closeRound()
			second, third := l.join(test.jobs), l.join(test.jobs)

			leave := func() {
				l.waiters.Remove(first.queued)
				first.read = nil
			}
			if test.hasFirstLeft {
				leave()
			}
			l.openRound(2)
			if !test.hasFirstLeft {
				l.execute(first, test.first.available, test.first.index)
			}
			l.execute(second, test.second.available, test.second.index)
			l.execute(third, test.third.available, test.third.index)
			if needsRound := l.closeRound(); third.hasTurn() || !needsRound {
				t.Fatalf("the third waiter has a turn: %v; round requested: %v", third.hasTurn(), needsRound)
			}

			leave()
			l.openRound(3)
			l.execute(second, 1, 3)
			l.execute(third, 1, 3)
			if l.closeRound(); !second.hasTurn() || third.hasTurn() {
				t.Errorf("turns: %v and %v, want only the second waiter's", second.hasTurn(), third.hasTurn())
			}
		})
	}
}

// A job arrives between the reads of two waiters for it, which are behind one for another queue.
func TestWaiterDoesNotOvertakeOneThatHasJustSeenTheJob(t *testing.T) {
	l := newWaitingLine()
	l.join(0)
	first, second := l.join(0), l.join(0)

	l.openRound(2)
	l.execute(first, 0, 2)
	l.execute(second, 1, 3)
	l.closeRound()

	l.openRound(3)
	l.execute(first, 1, 4) // after an unrelated write
	if needsRound := l.closeRound(); second.hasTurn() || !needsRound {
		t.Fatalf("the second waiter has a turn: %v; round requested: %v", second.hasTurn(), needsRound)
	}

	l.openRound(4)
	if l.closeRound(); !first.hasTurn() || second.hasTurn() {
		t.Errorf("turns: %v and %v, want only the first waiter's", first.hasTurn(), second.hasTurn())
	}
}

// The reads never observe the index of their round, because other writes keep changing the results.
func TestWaitersOvertakeDuringConstantChanges(t *testing.T) {
	l := newWaitingLine()
	blocked := l.join(0)
	waiting := []*watcher{l.join(1), l.join(1), l.join(1)}

	for index := uint64(2); len(waiting) > 0; index += 2 {
		if index > 12 {
			t.Fatalf("%d waiters remain after six rounds", len(waiting))
		}
		l.openRound(index)
		l.execute(blocked, 0, index+1)
		for _, w := range waiting {
			l.execute(w, 1, index+1)
		}
		l.closeRound()

		if w := waiting[0]; w.hasTurn() {
			l.waiters.Remove(w.queued)
			w.read, waiting = nil, waiting[1:]
		}
	}
}

// A read runs twice in one round if a new waiter joins it.
func TestRepeatedReadDoesNotConfirmANewJob(t *testing.T) {
	l := newWaitingLine()
	first, second := l.join(0), l.join(0)

	l.openRound(2)
	l.execute(first, 0, 2)
	l.execute(second, 1, 3)
	l.execute(second, 1, 3)
	if needsRound := l.closeRound(); second.hasTurn() || !needsRound {
		t.Errorf("the second waiter has a turn: %v; round requested: %v", second.hasTurn(), needsRound)
	}
}

// In each round, one of two earlier waiters sees a new job, which an ordinary call then takes.
func TestJobsThatOrdinaryCallsTakeDoNotBlockTheLine(t *testing.T) {
	l := newWaitingLine()
	l.join(0)
	earlier := []*watcher{l.join(0), l.join(0)}
	last := l.join(1)

	for i := 0; !last.hasTurn(); i++ {
		if i == 100 {
			t.Fatal("the last waiter gets no turn")
		}
		index := uint64(2 + 2*i)
		l.openRound(index)
		l.execute(earlier[i%2], 1, index+1)
		l.execute(earlier[1-i%2], 0, index+1)
		l.closeRound()
	}
}

func TestTurnsDoNotDelayWaitersBehindAnUnchangedRead(t *testing.T) {
	l := newWaitingLine()
	l.join(0)
	first := l.join(5)
	l.openRound(1)
	l.closeRound()

	second := l.join(5)
	l.openRound(2)
	l.execute(second, 6, 3)
	if l.closeRound(); !first.hasTurn() || !second.hasTurn() {
		t.Errorf("turns: %v and %v, want both", first.hasTurn(), second.hasTurn())
	}
}

// The first waiter keeps getting turns for jobs that ordinary calls then take.
func TestRevokedTurnsDoNotBlockTheLine(t *testing.T) {
	l := newWaitingLine()
	first, last := l.join(0), l.join(1)

	for i := 0; !last.hasTurn(); i++ {
		if i == 100 {
			t.Fatal("the last waiter gets no turn")
		}
		index := uint64(2 + 2*i)
		l.openRound(index)
		l.execute(first, []int{1, 0, 0}[i%3], index+1)
		l.closeRound()
	}
}

// A waiter keeps its turn, and a blocked read always observes a later index than that of its round.
func TestSlowWriteDoesNotBlockTheLine(t *testing.T) {
	l := newWaitingLine()
	blocked := l.join(0)
	l.join(1)
	l.openRound(1)
	l.closeRound()
	last := l.join(100)

	for i := 0; !last.hasTurn(); i++ {
		if i == 100 {
			t.Fatal("the last waiter gets no turn")
		}
		index := uint64(2 + 2*i)
		l.openRound(index)
		l.execute(blocked, 0, index+1)
		l.closeRound()
	}
}

// A write is answered before its index is published, so a round can open in between.
func TestWaiterDoesNotOvertakeBecauseOfAnUnpublishedWrite(t *testing.T) {
	l := newWaitingLine()
	first, second, third := l.join(1), l.join(1), l.join(1)
	l.openRound(1)
	l.closeRound()
	l.waiters.Remove(first.queued)
	first.read = nil

	l.openRound(1)
	l.execute(second, 0, 2)
	l.execute(third, 1, 3)
	if needsRound := l.closeRound(); third.hasTurn() || !needsRound {
		t.Errorf("the third waiter has a turn: %v; round requested: %v", third.hasTurn(), needsRound)
	}
}

func TestTurnsOfLaterWaitersDoNotBlockAnEarlierOne(t *testing.T) {
	l := newWaitingLine()
	first, second := l.join(0), l.join(0)
	busy := []*watcher{l.join(100), l.join(100)}
	l.openRound(1)
	if l.closeRound(); !busy[0].hasTurn() || !busy[1].hasTurn() {
		t.Fatal("the waiters of the busy queue have not overtaken the others")
	}

	l.openRound(2)
	l.execute(first, 1, 2)
	l.execute(second, 1, 2)
	if l.closeRound(); !first.hasTurn() || second.hasTurn() {
		t.Errorf("turns: %v and %v, want only the first waiter's", first.hasTurn(), second.hasTurn())
	}
}
