package effects

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
)

// takeAll calls take twice, to include the attempts that the first call grants.
func takeAll(q *queue) []*attempt {
	first, _ := q.take(time.Time{})
	second, _ := q.take(time.Time{})
	return append(first, second...)
}

func TestKeysAndTenantsAreScheduledRoundRobin(t *testing.T) {
	q := newQueue(newScheduler(typed.EffectPolicy{Concurrency: 1, HasTenants: true}), allGroups)
	for i, name := range []string{"Ax", "Ax", "Ax", "Ay", "Ay", "Bx", "Bx"} {
		q.add([]typed.Item{{ID: int64(i + 1), Tenant: name[:1], OrderKey: name[1:]}}, 0)
	}
	var got []int64
	for len(q.tasks) > 0 {
		a := takeAll(q)[0]
		got = append(got, a.task.id)
		q.finish(a, nil)
	}
	if want := []int64{1, 4, 6, 2, 7, 5, 3}; !slices.Equal(got, want) {
		t.Errorf("the order is %v, want %v", got, want)
	}
}

// A new term's queue must have capacity while the previous term's queue is full. Closing the old queue does not wake the new worker.
func TestTasksOfThePreviousTermDoNotPreventLoading(t *testing.T) {
	s := newScheduler(typed.EffectPolicy{Concurrency: 1})
	previous, current := newQueue(s, 1), newQueue(s, 1)
	previous.add([]typed.Item{{ID: 1}, {ID: 2}}, 0)
	if previous.capacity(true) != 0 || current.capacity(true) == 0 {
		t.Errorf("the capacities are %d and %d, want only the first to be 0", previous.capacity(true), current.capacity(true))
	}
}

// Two groups share a scheduler. After each random operation, the running attempts must respect the order and the limits, and no
// further item may be able to start.
func TestSchedulerAgainstModel(t *testing.T) {
	type entry struct {
		typed.Item
		queue              *queue
		attempt            *attempt
		isRetry, isRemoved bool
	}
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		s := newScheduler(typed.EffectPolicy{Concurrency: 8, HasTenants: true})
		queues := []*queue{newQueue(s, allGroups), newQueue(s, allGroups)}
		var model []*entry
		for step := range int64(300) {
			q, i := queues[r.IntN(2)], r.IntN(max(len(model), 1))
			switch op := r.IntN(10); {
			case op < 3 || len(model) == 0:
				item := typed.Item{ID: step + 1, Tenant: fmt.Sprint(r.IntN(3)), OrderKey: "xy"[:r.IntN(3)]}
				model = append(model, &entry{Item: item, queue: q})
				q.add([]typed.Item{item}, 0)
			case op == 3:
				model[i].queue.remove(model[i].ID)
				model[i].isRemoved = true
			case model[i].attempt == nil:
			case op < 7:
				model[i].queue.finish(model[i].attempt, nil)
				model[i].attempt, model[i].isRemoved = nil, true
			default:
				model[i].queue.finish(model[i].attempt, &progress{class: retry})
				model[i].attempt, model[i].isRetry = nil, true
			}
			if r.IntN(4) == 0 {
				q.suspend(nil)
			}
			model = slices.DeleteFunc(model, func(e *entry) bool { return e.isRemoved && e.attempt == nil })
			for _, a := range append(takeAll(queues[0]), takeAll(queues[1])...) {
				model[slices.IndexFunc(model, func(e *entry) bool { return e.ID == a.task.id })].attempt = a
			}

			limitsOf := func(e *entry) map[string]int {
				if e.isRetry {
					return map[string]int{"all": 8, e.Tenant: 4, "retries": 4, "retries " + e.Tenant: 2}
				}
				return map[string]int{"all": 8, e.Tenant: 4}
			}
			used := map[string]int{}
			for _, e := range model {
				for name, limit := range limitsOf(e) {
					if e.attempt != nil {
						used[name]++
					}
					if used[name] > limit {
						t.Fatalf("seed %d, step %d: slots in use = %v, want all within their limits", seed, step, used)
					}
				}
			}
			for i, e := range model {
				isBlocked := e.OrderKey != "" && slices.ContainsFunc(model[:i], func(p *entry) bool {
					return p.queue == e.queue && p.Tenant == e.Tenant && p.OrderKey == e.OrderKey
				})
				canStart := !isBlocked && e.attempt == nil
				for name, limit := range limitsOf(e) {
					canStart = canStart && used[name] < limit
				}
				if isEarly := isBlocked && e.attempt != nil; isEarly || canStart {
					t.Fatalf("seed %d, step %d: %+v started early: %v, waits needlessly: %v", seed, step, e, isEarly, canStart)
				}
			}
		}

		queues[0].close()
		queues[1].close()
		for _, e := range model {
			if e.attempt != nil {
				e.queue.finish(e.attempt, &progress{})
			}
		}
		if s.used != (slotCount{}) || len(s.tenants)+len(queues[0].last)+queues[0].delayed.Len() > 0 {
			t.Fatalf("seed %d: after close: used slots = %v, tenants = %v; want none", seed, s.used, s.tenants)
		}
	}
}
