package smtest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/check/vet"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/statemachine"
)

// A node tells the subscribers of a typed read only about changes that writes make. The code here finds the reads whose
// answers change in other ways.

const (
	// askEvery is the share of the reads, one in so many, that are asked again. Asking all would double the time of Check.
	askEvery = 4
	// snapshotEvery is the share of the reads around which the state is compared too. It is a multiple of askEvery.
	snapshotEvery = 8 * askEvery
	// clockRepeats is how often the answers at other times have to repeat before the clock is blamed for them.
	clockRepeats = 20
)

// mustBeStable reports whether only a write may change the answer to a request. Reads of server.RESP have no declaration.
func mustBeStable(r statemachine.Request) bool {
	return r.IsRead && private.Of(r).Declaration() != nil && !isVolatile(r)
}

func isVolatile(r statemachine.Request) bool {
	return private.Of(r).Declaration() != nil && private.Of(r).Declaration().IsVolatile
}

// copies calls use with a new copy of the state machine, and closes the copy afterwards.
type copies func(use func(*replica) error) error

// checkReads applies the commands to a copy of its own, and asks typed reads several times.
func (c *check) checkReads(withCopy copies) error {
	isTypedRead := func(r statemachine.Request) bool { return r.IsRead && private.Of(r).Declaration() != nil }
	if !slices.ContainsFunc(c.requests, isTypedRead) {
		return nil
	}
	return blameRead(withCopy, withCopy.ask(askEvery, snapshotEvery))
}

// blameRead replaces a failure by that of a read, if there is one that explains it better. It checks every read, with snapshots.
func blameRead(withCopy copies, failure error) error {
	if failure == nil {
		return nil
	}
	return cmp.Or(withCopy.ask(1, 1), failure)
}

// stateChange says that the snapshot was another one after a read.
type stateChange struct {
	error
	at int // the position of the read among the requests
}

// ask runs askAgain on a new copy. A snapshot may say when it was written, and the second may end during a read. So a
// change of the state counts only if the same read causes it in a second copy.
func (withCopy copies) ask(answersEvery, stateEvery int) error {
	run := func(r *replica) error { return r.askAgain(answersEvery, stateEvery) }
	err := withCopy(run)
	first, ok := errors.AsType[stateChange](err)
	if !ok {
		return err
	}
	err = withCopy(run)
	if second, ok := errors.AsType[stateChange](err); ok && second.at != first.at {
		return nil
	}
	return err
}

// readsCopy is the name of the copy of checkReads.
const readsCopy = "a replica that runs each read several times"

// inMemory calls use with a new copy in memory.
func (c *check) inMemory(use func(*replica) error) error {
	r, err := c.copyOf(readsCopy)
	if err != nil {
		return err
	}
	return use(r)
}

// askAgain applies the commands. It checks the answers of one read in answersEvery, and the state around one in stateEvery.
func (r *replica) askAgain(answersEvery, stateEvery int) error {
	reads := -1 // so that the first read is checked
	for i, request := range r.requests {
		if !request.IsRead {
			continue
		}
		if reads++; reads%answersEvery != 0 {
			continue
		}
		if err := r.apply(i, nil); err != nil {
			return err
		}
		q := question{replica: r, request: request}
		ask := q.checkAnswers
		if reads%stateEvery == 0 {
			ask = q.checkState
		}
		if err := ask(); err != nil {
			return err
		}
		r.applied++
	}
	return nil
}

// question is a read that a copy is asked several times, with no write in between.
type question struct {
	*replica
	request statemachine.Request
}

// reply is one answer to a question.
type reply struct {
	answer []byte
	clock  time.Time // what time.Now returned
	err    error
}

func (a reply) equals(b reply) bool { return bytes.Equal(a.answer, b.answer) }

func (q question) ask() reply {
	answer, err := q.carryOut(q.applied)
	return reply{answer, time.Now(), err}
}

// askAtOtherTimes asks once for each of clockOffsets, while time.Now stands still at that distance from Meta.Time.
func (q question) askAtOtherTimes() (replies []reply) {
	onVirtualClock(q.t, func() {
		for _, offset := range clockOffsets {
			time.Sleep(time.Until(q.times[q.applied].Add(offset)))
			replies = append(replies, q.ask())
		}
	})
	return replies
}

// askOften returns two replies by the real clock, and then those at other times. The real clock comes first, so that a
// channel or a timer that the read creates on first use does not belong to a virtual clock. A read whose response may
// change gets only one reply, so that only its effect on the state is checked.
func (q question) askOften() (replies []reply, err error) {
	replies = append(replies, q.ask())
	if mustBeStable(q.request) {
		replies = append(replies, q.ask())
		replies = append(replies, q.askAtOtherTimes()...)
	}
	for _, a := range replies {
		if a.err != nil {
			return nil, q.stopped(q.applied, a.err)
		}
	}
	return replies, nil
}

// firstChange returns the first two consecutive replies that differ.
func firstChange(replies []reply) (a, b reply, found bool) {
	for i := 1; i < len(replies); i++ {
		if !replies[i-1].equals(replies[i]) {
			return replies[i-1], replies[i], true
		}
	}
	return a, b, false
}

// checkAnswers fails if the answers differ.
func (q question) checkAnswers() error {
	replies, err := q.askOften()
	if err != nil {
		return err
	}
	return q.explain(replies)
}

// checkState fails if the answers differ, or if the read changes the snapshot of the state.
func (q question) checkState() error {
	before, err := q.write()
	if err != nil {
		return err
	}
	// The state is also compared after a single call, because a second one may undo the change, as when it reverses a slice.
	replies := []reply{q.ask()}
	if err := replies[0].err; err != nil {
		return q.stopped(q.applied, err)
	}
	change, errCompare := q.findChange(before)
	more, errAsk := q.askOften()
	if err := cmp.Or(errCompare, errAsk); err != nil {
		return err
	}
	if mustBeStable(q.request) {
		replies = append(replies, more...)
	}
	if change == "" {
		change, err = q.findChange(before)
	}
	if err != nil || change == "" {
		return cmp.Or(err, q.explain(replies))
	}
	answers := q.show(replies[0], reply{})
	if a, b, found := firstChange(replies); found {
		answers = q.show(a, b) + " and then " + q.show(b, a)
	}
	return stateChange{fmt.Errorf("the read %s changes the state: it returned %s, and afterwards %s.\n"+
		"A read runs on only one node, so the replicas would diverge. Make the change in a write",
		q.read(), answers, change), q.applied}
}

// explain returns an error with the likely cause if the replies differ.
func (q question) explain(replies []reply) error {
	a, b, found := firstChange(replies)
	if !found {
		return nil
	}
	answers := q.show(a, b) + " and then " + q.show(b, a)
	cause := otherCause
	if early, late, ok := q.blameClock(); ok {
		answers = fmt.Sprintf("%s at clock time %s, and %s at clock time %s (Meta.Time is %s)", q.show(early, late),
			showTime(early.clock), q.show(late, early), showTime(late.clock), showTime(q.times[q.applied]))
		cause = clockCause
	} else if isPermutation(a.answer, b.answer) {
		cause = orderCause
	} else if len(q.askAtOtherTimes()) == 0 {
		cause += " It may also be time.Now, which this test cannot control."
	}
	for _, found := range q.suspects(private.Of(q.request).Declaration().Func) {
		if (found.Cause == vet.ByClock) == (cause == clockCause) && found.Cause <= vet.ByVariable {
			cause += fmt.Sprintf(" See %v.", found)
			break
		}
	}
	return fmt.Errorf("the read %s changes its response without a write: it returned %s.\n%s\n"+
		"Watchers are not notified of such a change. If no client watches the read, declare it with Read(…).Volatile()",
		q.read(), answers, cause)
}

const (
	clockCause = "The likely cause is time.Now, time.Since or time.Until. Return the deadline and let the client compare it, " +
		"or store the time in the state: a statemachine.Waker changes the state when a deadline has passed."
	orderCause = "The likely cause is the order of a Go map, or a shuffle. Sort the response, or use a statemachine.Map."
	otherCause = "The likely cause is a random number, a loop over a Go map, or a variable that the read changes, such as a " +
		"package-level counter. Pass random numbers as arguments, sort the keys or use a statemachine.Map, and update counters in a write."
)

// blameClock returns two replies that differ, if the answer depends on the clock and on nothing else.
func (q question) blameClock() (early, late reply, ok bool) {
	replies := q.askAtOtherTimes()
	for range clockRepeats {
		q.ask() // shifts responses that alternate from call to call, which would otherwise repeat at the same times
		if !slices.EqualFunc(replies, q.askAtOtherTimes(), reply.equals) {
			return early, late, false
		}
	}
	return firstChange(replies)
}

// isPermutation reports whether two answers have the same bytes in any order. Small answers may do so by chance.
func isPermutation(a, b []byte) bool {
	var counts [2][256]int
	for i, text := range [][]byte{a, b} {
		for _, one := range text {
			counts[i][one]++
		}
	}
	return counts[0] == counts[1]
}

// read names the read, its arguments and the place of its function.
func (q question) read() string {
	var place string
	if d := private.Of(q.request).Declaration(); d != nil {
		place = q.place(d.Func)
	}
	return fmt.Sprintf("%s%s, command %d,", describe(q.request), place, q.applied+1)
}

// findChange says how the state differs from an earlier snapshot, or returns "".
func (r *replica) findChange(before []byte) (string, error) {
	if isChanged, err := r.differsFrom(before); err != nil || !isChanged {
		return "", err
	}
	if after, err := r.write(); err == nil && adapter.DurableOf(r.machine) == nil {
		if change, _ := r.compareSnapshots(after, before); change != "" && change != snapshotsDiffer {
			return change + " before", nil
		}
	}
	return "the snapshot is different", nil
}

// show describes the reply a, with the part in which it differs from b.
func (q question) show(a, b reply) string { return describeAnswer(q.request, a.answer, b.answer) }

func showTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
