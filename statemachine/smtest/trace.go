package smtest

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"slices"
	"testing/synctest"
	"time"
)

// variation is how a copy runs. A correct machine does the same in all of them.
type variation struct {
	name         string
	hasClock     bool          // it runs on the virtual clock
	offset       time.Duration // of that clock from the Meta.Time of the first command
	keepsPace    bool          // that clock advances with Meta.Time, and for a day after the last command; else it stands still
	reusesMemory bool
	isElsewhere  bool // it runs in another process
}

var (
	firstCopy = variation{name: "the first replica"}
	otherCopy = variation{name: "another replica with the same commands"}
	// The standing clocks are before and after any deadline.
	earlyClock = variation{name: "a replica whose clock is years before Meta.Time", hasClock: true, offset: clockOffsets[0]}
	lateClock  = variation{name: "a replica whose clock is years after Meta.Time", hasClock: true, offset: clockOffsets[len(clockOffsets)-1]}
	reuse      = variation{name: "a replica whose command buffers are overwritten after Apply", reusesMemory: true}
)

// nearClock returns a variation whose clock runs near Meta.Time, at another distance for each seed.
func nearClock(seed uint64) variation {
	offset := clockOffsets[1+seed%uint64(len(clockOffsets)-2)]
	return variation{name: fmt.Sprintf("a replica whose clock is offset by %v from Meta.Time", offset), hasClock: true, offset: offset,
		keepsPace: true}
}

// trace is what a copy did. A child process sends it as JSON.
type trace struct {
	Inputs  []uint64       // by request: a hash of the command and its time
	Answers [][]byte       // by request
	States  map[int][]byte // snapshots, by the number of commands before them
	Woken   map[int]bool   // the requests before which Wake ran
	// Later is a snapshot that was taken a day after the last command; nil = none was.
	Later []byte

	variation variation
}

// checkpoints are the numbers of commands after which states are compared, besides the end. Later commands may overwrite a difference.
var checkpoints = []int{10, 50, 200}

// record runs a new copy through the first requests. It takes a snapshot after each if isDetailed is set. It returns nil and no error if
// the variation needs a virtual clock and there is none.
func (c *check) record(v variation, until int, isDetailed bool) (tr *trace, err error) {
	if !v.hasClock {
		return c.recordHere(v, until, isDetailed)
	}
	onVirtualClock(c.t, func() {
		time.Sleep(time.Until(c.times[0].Add(v.offset))) // before the machine exists, so that it has no timers to run
		tr, err = c.recordHere(v, until, isDetailed)
	})
	return tr, err
}

func (c *check) recordHere(v variation, until int, isDetailed bool) (*trace, error) {
	r, err := c.copyOf(v.name)
	if err != nil {
		return nil, err
	}
	r.reusesMemory = v.reusesMemory
	tr := &trace{States: map[int][]byte{}, Woken: map[int]bool{}, variation: v}
	for i := 0; ; i++ {
		if isDetailed || i == until || slices.Contains(checkpoints, i) {
			if tr.States[i], err = r.write(); err != nil {
				return nil, err
			}
		}
		if i == until {
			break
		}
		if v.keepsPace {
			time.Sleep(time.Until(c.times[i].Add(v.offset)))
		}
		if !c.requests[i].IsRead && r.wakesAt(c.times[i]) {
			tr.Woken[i] = true
		}
		if err := r.apply(i+1, nil); err != nil {
			return nil, err
		}
		tr.Inputs, tr.Answers = append(tr.Inputs, c.input(i)), append(tr.Answers, bytes.Clone(r.answers[i]))
	}
	for i, answer := range tr.Answers {
		if !bytes.Equal(answer, r.answers[i]) {
			return nil, fmt.Errorf("the response to %s was %s, but later commands changed it to %s.\n"+
				"A node may send a response after later commands have run. Return a copy, not a reference to the state or to a reused buffer",
				c.command(i), describeAnswer(c.requests[i], answer, r.answers[i]), describeAnswer(c.requests[i], r.answers[i], answer))
		}
	}
	if v.keepsPace && c.seed == c.seeds[0] {
		time.Sleep(25 * time.Hour)
		synctest.Wait() // for the timers that are due now
		tr.Later, err = r.write()
	}
	return tr, err
}

func (c *check) input(i int) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(c.requests[i].Command)
	return h.Sum64() + uint64(c.times[i].UnixNano())
}

// divergence is the first difference between two traces.
type divergence struct {
	got, want *trace
	after     int    // so many commands
	state     string // how the states differ; "" = the answers to the last of those commands do
}

// diverge returns the first difference between two traces, or nil.
func (c *check) diverge(got, want *trace) (*divergence, error) {
	// Reads of words may use a clock, and may tell a client about the node.
	skipsReads := got.variation.hasClock || got.variation.isElsewhere
	for n := 0; n <= min(len(got.Answers), len(want.Answers)); n++ {
		if i := n - 1; i >= 0 {
			if got.Inputs[i] != want.Inputs[i] {
				return nil, nil // the Draw of another process has yielded other commands
			}
			isSkipped := !c.isCompared(i) || skipsReads && c.requests[i].IsRead && !mustBeStable(c.requests[i])
			if !isSkipped && !bytes.Equal(got.Answers[i], want.Answers[i]) {
				return &divergence{got: got, want: want, after: n}, nil
			}
		}
		a, hasA := got.States[n]
		b, hasB := want.States[n]
		if !hasA || !hasB {
			continue
		}
		state, err := c.compareSnapshots(a, b)
		if state == snapshotsDiffer && got.variation.isElsewhere {
			continue // the same times in another zone
		}
		if state != "" || err != nil {
			return &divergence{got, want, n, state}, err
		}
	}
	return nil, nil
}

// compareSnapshots says how the states in two snapshots differ, or returns "". Equal states may have different snapshots: these may
// hold the time at which they were written, or the type numbers of package gob. So it restores both and writes them again.
func (c *check) compareSnapshots(a, b []byte) (string, error) {
	if bytes.Equal(a, b) {
		return "", nil
	}
	first, err := c.restored(a)
	if err != nil {
		return "", err
	}
	second, err := c.restored(b)
	if err != nil {
		return "", err
	}
	return first.difference(second)
}
