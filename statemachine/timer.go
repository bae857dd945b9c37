package statemachine

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"

	"github.com/connectraft/connect/internal/state/typed"
)

// Timer declares the handler of a [Timers] field. Pass the result to the service along with its commands; clients cannot
// call it. field returns the address of the field. When a timer is due, every replica removes it and calls fire, which
// may modify the state and must be deterministic, like a write.
//
// Due timers fire before the first command of a log entry. If the service is idle, the leader proposes an entry for
// them. They fire by deadline and then in the order in which they were set, across all Timers of the state. At most
// 1,000 fire per entry, and a timer that a handler sets waits for the next entry, so a command can see an overdue timer.
// No timer fires while a member's heap keeps growing at its memory limit.
//
// Adding a timer to an existing write changes the behavior of that write, so it needs a new service version.
//
// A pending timer that another member does not declare is reported as divergence.
//
// An idle leader proposes its entry up to 100 ms late. After a start, reads wait for up to three seconds, until the overdue
// timers have fired and an overdue [Waker] has been called once.
func Timer[S any, K cmp.Ordered](name string, field func(state S) *Timers[K], fire func(state S, meta Meta, key K)) On[S] {
	d := typed.Declare(name, false, reflect.TypeFor[K](), reflect.TypeFor[struct{}]())
	t := &timerDeclaration[S, K]{reservedName{d, errIsTimer}, field, fire}
	d.Source, d.Func, d.IsInternal = t, fire, true
	return t
}

// timerDeclaration is the result of Timer. It is also its own binding.
type timerDeclaration[S any, K cmp.Ordered] struct {
	reservedName
	field func(S) *Timers[K]
	fire  func(S, Meta, K)
}

// timerOn is a timerDeclaration with any key type.
type timerOn interface {
	fieldHandler
	// locate returns the declared field of a state.
	locate(state any) timerField
}

var errIsTimer = errors.New("the name is declared as a timer")

func (t *timerDeclaration[S, K]) bind(stateOf[S]) (binding, error) {
	if t.field == nil || t.fire == nil {
		return nil, fmt.Errorf("timer %s was declared with a nil function", t.declaration.Name)
	}
	return t, nil
}

func (t *timerDeclaration[S, K]) address(state any) any { return t.field(state.(S)) }

func (t *timerDeclaration[S, K]) locate(state any) timerField {
	timers, name := t.field(state.(S)), t.declaration.Name
	fire := func(meta Meta, key K) { t.fire(state.(S), meta, key) }
	due := func(now int64) []dueTimer { return dueTimers(timers, name, now, fire) }
	return timerField{timers, name, due}
}

// dueTimers implements timerField.due.
func dueTimers[K cmp.Ordered](t *Timers[K], field string, now int64, fire func(Meta, K)) []dueTimer {
	first, ok := t.first()
	if !ok || first.UnixNano > now {
		return nil
	}

	t.firing = map[K]bool{}
	var timers []dueTimer // escapes, so it is declared after the early return
	name := []byte(field)
	t.queue.ascend(first, func(packed packedKey, d deadline) bool {
		if d.UnixNano > now {
			return false
		}
		key := *keyIn[K](&packed)
		t.firing[key] = true
		timers = append(timers, dueTimer{d, name, func(meta Meta) {
			if t.firing[key] { // unless an earlier handler has deleted the timer or set it again
				t.Delete(key)
				fire(meta, key)
			}
		}})
		return len(timers) < timersPerEntry
	})
	return timers
}
