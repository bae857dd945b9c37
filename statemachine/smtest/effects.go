package smtest

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/check/vet"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/statemachine"
)

// The code here looks at what typed writes do to the state. Most of what it finds may be intended, so it is only a warning.

const (
	// watchedRefusals is how many refusals of each write are checked for a change of the state.
	watchedRefusals = 100
	// watchedBytes is the size of the largest state that is written before and after single commands.
	watchedBytes = 64 << 10
)

// watch returns a snapshot from before a request if its effect is still of interest, or else nil.
func (r *replica) watch(i int) []byte {
	d := private.Of(r.requests[i]).Declaration()
	if d == nil || d.IsRead || d.IsInternal || r.exempts(d.Name) {
		return nil
	}
	n := r.tally.of(d.Name, d)
	isKnown := n.mayChange && (n.refusalsWatched >= watchedRefusals || r.seed > r.seeds[0]+1)
	if isKnown {
		return nil
	}
	if r.isLarge || r.wakesAt(r.times[i]) || adapter.DurableOf(r.machine) != nil {
		n.mayChange = true
		return nil
	}
	before, err := r.write() // an error is reported when states are compared
	r.isLarge, n.mayChange = len(before) > watchedBytes, n.mayChange || err != nil || len(before) == 0
	return before
}

// judgeEffect compares the state with a snapshot from before request i.
func (r *replica) judgeEffect(i int, n *count, before []byte, refusal *typed.Failure) {
	if refusal == nil && n.mayChange || refusal != nil && n.refusalsWatched >= watchedRefusals {
		return
	}
	after, err := r.write()
	if isSameState(before, after) {
		after = before
	}
	if refusal == nil {
		n.unchanged++
		n.mayChange = err != nil || !bytes.Equal(before, after)
		return
	}
	n.refusalsWatched++
	if change, _ := r.compareSnapshots(after, before); err == nil && change != "" {
		n.refusalsWatched, n.mayChange = watchedRefusals, true
		r.warn("%s changes the state and then returns the error %s (new vs. old value): %s.\nAn error does not undo changes: "+
			"check first, or pass statemachine.Atomic to the service and to smtest.Declare. "+
			"If this is intended, call smtest.Exempt(t, %q)", r.command(i), refusal.Code, change, n.declaration.Name)
	}
}

// isSameState reports whether two snapshots differ at most in their headers, which every log entry changes if a timer has a grace period.
func isSameState(a, b []byte) bool {
	first, second := bytes.NewBuffer(a), bytes.NewBuffer(b)
	before, errFirst := typed.ReadStateHeader(first)
	after, errSecond := typed.ReadStateHeader(second)
	return errFirst == nil && errSecond == nil && len(before.Grace)+len(after.Grace) > 0 && bytes.Equal(first.Bytes(), second.Bytes())
}

// judgeWrite returns an error if the changes of a typed write are lost.
func (s *subject) judgeWrite(n *count) error {
	d := n.declaration
	if d == nil || d.IsRead {
		return nil
	}
	if err := s.lostToReceiver(d); err != nil {
		return err
	}
	if n.mayChange || n.unchanged == 0 {
		return nil
	}
	text := fmt.Sprintf("the write %s%s was applied %d times and never changed the state", d.Name, s.place(d.Func), n.applied)
	exempt := fmt.Sprintf("If this is intended, call smtest.Exempt(t, %q)", d.Name)
	hint := "The write may be modifying a copy of an element without calling Set, or data that is not in the snapshot. " +
		"If it only reads, declare it with Read."
	for _, found := range s.suspects(d.Func) {
		if found.Cause == vet.ByVariable {
			hint = fmt.Sprintf("The write changes %s (%v). %s", advice[vet.ByVariable][0], found, advice[vet.ByVariable][1])
		}
	}
	s.warn("%s.\n%s %s", text, hint, exempt)
	return nil
}

// judgeKeys finds writes that assume that Meta.Index or Meta.Time is unique. It batches a successful write with itself and, because
// the service may reject a repetition, with later successful ones of the same command.
func (c *check) judgeKeys() error {
	tried := map[string][]int{}
	for i, request := range c.requests {
		d := private.Of(request).Declaration()
		if d == nil || d.IsRead || len(tried[d.Name]) == probesPerCommand || c.exempts(d.Name) || refusalOf(request, c.counted.Answers[i]) != nil {
			continue
		}
		tried[d.Name] = append(tried[d.Name], i)
		if first := tried[d.Name][0]; c.losesDataInBatch(first, request) {
			return fmt.Errorf("%s overwrites the data of the previous command if both have the same meta.Index and meta.Time.\n"+
				"Commands in one batch share these values. Generate IDs from a counter in the state", c.command(i))
		}
	}
	return nil
}

// losesDataInBatch applies next after request i, with the same Meta and with a later one, and counts the values in the state.
func (c *check) losesDataInBatch(i int, next statemachine.Request) bool {
	var values [2]int
	for step := range values {
		r, err := c.copyOf(firstCopy.name)
		if err != nil || r.apply(i+1, nil) != nil {
			return false
		}
		meta := c.meta(i)
		meta.Index, meta.Time = meta.Index+uint64(step), meta.Time.Add(time.Duration(step))
		if _, err := r.execute(next, meta); err != nil {
			return false
		}
		values[step] = len(fieldsOf(r.state()))
	}
	return values[0] < values[1]
}

// judgeValues looks for the host's name and for NaN in what a copy has answered and stored.
func (c *check) judgeValues(first *trace) error {
	snapshot := first.States[len(c.requests)]
	if host, _ := os.Hostname(); host != "" {
		hasHost := func(b []byte) bool { return bytes.Contains(b, []byte(host)) }
		isDrawn := slices.ContainsFunc(c.requests, func(r statemachine.Request) bool { return hasHost(r.Command) })
		isUsed := hasHost(snapshot)
		for i, answer := range first.Answers {
			isUsed = isUsed || !c.requests[i].IsRead && hasHost(answer)
		}
		for _, found := range c.suspects(append(c.writes(), c.newState)...) {
			if isUsed && !isDrawn && found.What == "os.Hostname" {
				return fmt.Errorf("the state or the response to a write contains %q, the name of this host (%v).\nHost names differ "+
					"between nodes. %s",
					host, found, advice[vet.ByProcess][1])
			}
		}
	}
	r, err := c.restored(snapshot)
	if err != nil || !c.hasClock {
		return err
	}
	values := fieldsOf(r.state())
	for _, path := range slices.Sorted(maps.Keys(values)) {
		if values[path] == "NaN" {
			c.warn("%s is NaN%s. NaN never compares equal, propagates through arithmetic, and has CPU-dependent bits. "+
				"Check for a division by zero, and reject NaN in Validate", path, cmp.Or(c.firstWith(path, "NaN"), " in the final state"))
			break
		}
	}
	return nil
}

// firstWith names the first command after which a field has a value, or returns "".
func (c *check) firstWith(path, value string) string {
	r, err := c.copyOf(firstCopy.name)
	for i := 0; err == nil && i < len(c.requests); i++ {
		if err = r.apply(i+1, nil); fieldsOf(r.state())[path] == value {
			return " after " + c.command(i)
		}
	}
	return ""
}
