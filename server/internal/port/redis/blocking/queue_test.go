package blocking

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/connectraft/connect/server/internal/commands"
)

// model drives a queue without a hub.
type model struct {
	*queue
	arrivals uint64
	index    uint64
}

func newModel() *model {
	return &model{queue: &queue{buckets: map[string]*bucket{}, byQuery: map[string]*key{}, byTag: map[uint64]*key{}, pending: map[*key]bool{}}}
}

func (m *model) arrive(command string, keys ...string) *Waiter {
	m.arrivals++
	w := &Waiter{command: command, arrival: m.arrivals, ready: make(chan error, 1)}
	m.failAttempt(w, keys...)
	return w
}

// failAttempt reports an attempt that has seen version 0 of its keys.
func (m *model) failAttempt(w *Waiter, keys ...string) {
	m.index++
	seen := attempt{at: within(m.index)}
	for _, name := range keys {
		seen.versions = append(seen.versions, commands.Version{Key: name})
	}
	m.remove(w)
	m.add(w, seen)
	m.processPending()
}

func (m *model) change(keys ...string) {
	m.index++
	for _, name := range keys {
		k := m.key(versionQuery(name))
		k.watched, m.pending[k] = observation{after(m.index), m.index}, true
	}
	m.processPending()
}

func (m *model) leave(w *Waiter) {
	m.remove(w)
	m.processPending()
}

func (m *model) processPending() {
	keys := slices.Collect(maps.Keys(m.pending))
	m.pending = map[*key]bool{}
	m.scheduleRetries(keys)
}

func TestWaitersRetryInArrivalOrderAcrossKeys(t *testing.T) {
	m := newModel()
	all := []*Waiter{m.arrive("b", "b"), m.arrive("other b", "b"), m.arrive("a b", "a", "b"), m.arrive("b", "b"), m.arrive("a", "a")}
	expect := func(want ...int) {
		t.Helper()
		var got []int
		for i, w := range all {
			if len(w.ready) > 0 {
				<-w.ready
				got = append(got, i)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("woken waiters = %v, want %v", got, want)
		}
	}
	expect()
	m.change("a", "b")
	expect(0)
	m.leave(all[0])
	expect(1)
	m.failAttempt(all[1], "b") // waiter 3 has the same command, so it is skipped
	expect(2)
	m.leave(all[2])
	expect(4)
	m.change("b")
	expect(1)
}

// BenchmarkServeWaiter serves one waiter, fails the next, and adds a new one. The time should be nearly independent of the queue length.
func BenchmarkServeWaiter(b *testing.B) {
	for _, distinct := range []int{1, 1 << 30} {
		for _, count := range []int{1000, 10_000} {
			b.Run(fmt.Sprintf("waiters=%d/commands=%d", count, min(distinct, count)), func(b *testing.B) {
				m := newModel()
				var all []*Waiter
				arrive := func() { all = append(all, m.arrive(fmt.Sprint(int(m.arrivals)%distinct), "jobs")) }
				for range count {
					arrive()
				}
				for b.Loop() {
					m.change("jobs")
					<-all[0].ready
					m.leave(all[0])
					<-all[1].ready
					m.failAttempt(all[1], "jobs")
					all = all[1:]
					arrive()
				}
			})
		}
	}
}
