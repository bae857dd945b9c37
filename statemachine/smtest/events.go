package smtest

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/statemachine"
)

// An event is a command that the leader proposes itself: a tick, the result of an effect, or an upgrade.

// Declare adds leases, timers, effects, indexes, rules and versions to the service that [Check] or [CheckDurable] builds in this test and its
// subtests. The test then fires the timers, completes the effects and activates the versions between the generated
// commands. [Simulate] and [History] find the declarations in their service.
func Declare[S any](t testing.TB, declarations ...statemachine.On[S]) {
	configure(t, func(o *options) {
		for _, one := range declarations {
			o.declared = append(o.declared, one.Declaration())
			o.declared = append(o.declared, one.Declaration().Parts...)
		}
	})
}

// Results sets the function that generates the results of an effect for [Check], [Simulate] and [History] in this test and
// its subtests. All randomness must come from r, and any error counts as permanent. Without Results, a result is the zero
// value. In both cases the tests also deliver failures and duplicates of their own. Results implies [Declare].
func Results[S, A, R any](t testing.TB, effect *statemachine.EffectOf[S, A, R], result func(r *rand.Rand, args A) (R, error)) {
	Declare(t, effect)
	configure(t, func(o *options) {
		o.results[typed.DeclarationOf(effect).Name] = func(r *rand.Rand, args any) (any, error) { return result(r, args.(A)) }
	})
}

type resultFunc func(r *rand.Rand, args any) (any, error)

const (
	// testGroup is Meta.Group in all tests without a cluster.
	testGroup = 1

	// Each of these things happens once in the given number of opportunities.
	resultOdds    = 3
	failureOdds   = 8
	duplicateOdds = 4
	tickOdds      = 2
	jumpOdds      = 25

	// resultWindow is the number of oldest pending items from which the next one to complete is chosen.
	resultWindow = 8
	// A jump advances the time to jumpMargin before the next deadline, so that commands run on both sides of it.
	// Deadlines that are more than jumpMax away are not reached.
	jumpMargin = 3 * time.Second
	jumpMax    = 366 * 24 * time.Hour
)

var errInjected = errors.New("permanent failure injected by smtest")

// eventName returns the name of an event, or "" for a generated command.
func (s *subject) eventName(r statemachine.Request) string {
	switch d := private.Of(r).Declaration(); {
	case !s.hasEvents: // for a custom codec, the bytes of an event may be an ordinary command
	case d != nil && d.IsInternal:
		return d.Name
	case typed.IsTick(r.Command):
		return "(tick)"
	case contract.IsUpgrade(r.Command):
		name, _, _ := typed.Split(r.Command)
		return string(name)
	}
	return ""
}

func (s *subject) isEvent(r statemachine.Request) bool { return s.eventName(r) != "" }

func isInternal(d *typed.Declaration) bool { return d.IsInternal }

// declaration returns the declaration with the given name, or nil.
func (o options) declaration(name string) *typed.Declaration {
	if i := slices.IndexFunc(o.declared, func(d *typed.Declaration) bool { return d.Name == name }); i >= 0 {
		return o.declared[i]
	}
	return nil
}

// effects returns the declared effects, sorted by name.
func (o options) effects() []*typed.Declaration {
	effects := slices.DeleteFunc(slices.Clone(o.declared), func(d *typed.Declaration) bool { return d.Effect == nil })
	slices.SortFunc(effects, func(a, b *typed.Declaration) int { return cmp.Compare(a.Name, b.Name) })
	return slices.CompactFunc(effects, func(a, b *typed.Declaration) bool { return a.Name == b.Name })
}

// drawEvents returns the ticks and results that precede the next generated command, and the new time. machine has applied
// the requests so far.
func (c *check) drawEvents(r *rand.Rand, machine statemachine.Machine, now time.Time) ([]statemachine.Request, time.Time, error) {
	var events []statemachine.Request
	if next := nextWake(machine); !next.IsZero() {
		switch wait := next.Sub(now); {
		case wait <= 0 && r.IntN(tickOdds) == 0: // otherwise the next write fires the timers
			events = append(events, statemachine.Request{Command: typed.Tick()})
		case wait > jumpMargin && wait <= jumpMax && r.IntN(jumpOdds) == 0:
			now = next.Add(-jumpMargin).UTC()
		}
	}
	results, err := c.drawResults(r, machine)
	return append(events, results...), now, err
}

// drawResults returns results for some of the pending effects of a machine.
func (o options) drawResults(r *rand.Rand, machine statemachine.Machine) (results []statemachine.Request, err error) {
	for _, d := range o.effects() {
		items, err := d.Effect.Fetch(machine.Query, typed.Selection{Limit: resultWindow})
		if err != nil {
			return nil, err
		}
		if len(items) == 0 || r.IntN(resultOdds) > 0 {
			continue
		}
		item, attempts := items[r.IntN(len(items))], 1
		if first := firstInOrder(items, item); first.ID != item.ID {
			if d.Effect.IsCancelable && r.IntN(failureOdds) == 0 { // only a cancellation can overtake earlier items
				canceled, err := encodeResult(d, item, nil, statemachine.ErrAbandoned)
				return append(results, canceled), err
			}
			item = first
		}
		if r.IntN(duplicateOdds) == 0 {
			attempts++ // overlapping attempts may have different results
		}
		for range attempts {
			result, err := o.drawResult(r, d, item)
			if err != nil {
				return nil, err
			}
			results = append(results, result)
		}
	}
	return results, nil
}

// firstInOrder returns the oldest pending item that has the order key of item, which must be in pending.
func firstInOrder(pending []typed.Item, item typed.Item) typed.Item {
	if item.OrderKey == "" {
		return item
	}
	return pending[slices.IndexFunc(pending, func(p typed.Item) bool { return p.OrderKey == item.OrderKey && p.Tenant == item.Tenant })]
}

// drawResult returns the command that records a random result for one item of an effect.
func (o options) drawResult(r *rand.Rand, d *typed.Declaration, item typed.Item) (statemachine.Request, error) {
	if item.LabelErr != nil {
		return statemachine.Request{}, fmt.Errorf("smtest: %s: %w", item.Key, item.LabelErr)
	}
	mayAbandon := d.Effect.MaxAge > 0 || d.Effect.IsCancelable
	var result any
	var failure error
	if r.IntN(failureOdds) == 0 {
		failure = errInjected
	} else if mayAbandon && r.IntN(failureOdds) == 0 {
		failure = statemachine.ErrAbandoned
	} else if generate := o.results[d.Name]; generate != nil {
		result, failure = generate(r, item.Args)
	}
	return encodeResult(d, item, result, failure)
}

func encodeResult(d *typed.Declaration, item typed.Item, result any, failure error) (statemachine.Request, error) {
	request, err := d.Effect.Result(item.Key, result, failure)
	if err != nil {
		return statemachine.Request{}, fmt.Errorf("smtest: invalid result of the effect %s; see smtest.Results: %w", d.Name, err)
	}
	return request.(statemachine.Request), nil
}

// nextWake returns the time at which a timer or a Waker is due, or the zero time.
func nextWake(machine statemachine.Machine) time.Time {
	if w, ok := machine.(typed.Scheduler); ok {
		return w.NextWake()
	}
	return time.Time{}
}
