package effects

import (
	"cmp"
	"container/list"
	"sync"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/internal/state/typed"
)

// class separates the attempts that are likely to fail from the others.
type class int

const (
	firstAttempt class = iota
	// retry includes the items inherited from another leader, which may have been failing for a long time.
	retry
	classCount
)

// scheduler assigns the slots of one effect to the ready tasks of all groups that this node leads. It has no goroutine or clock.
//
// A free slot goes to the tenant that holds the fewest, and among those to the one that has waited longest. Each order key has at
// most one ready task, so the keys of a tenant take turns. Retries get half of the slots, so that they cannot starve new items.
// A declared tenant gets half of all slots, and half of those for retries.
type scheduler struct {
	// mu guards the scheduler, and all its tenants, queues, tasks and attempts.
	mu                 sync.Mutex
	used               slotCount
	limit, tenantLimit slotCount
	tenants            map[tenantID]*tenant
	// eligible holds the tenants that have a ready task of the class and are below their limit, in the order of service.
	eligible [classCount]sortedSet[*tenant]
	lastTurn uint64
	// stalled counts the stalled calls by destination shard; see BeginShardCall.
	stalled map[uint64]int
}

type slotCount struct{ total, retries int }

func (n *slotCount) add(c class, delta int) {
	n.total += delta
	if c == retry {
		n.retries += delta
	}
}

func (n slotCount) isBelow(limit slotCount, c class) bool {
	if c == retry && n.retries >= limit.retries {
		return false
	}
	return n.total < limit.total
}

// tenantID has a name if the effect declares tenants. Otherwise each group counts as one tenant.
type tenantID struct {
	name  string
	group uint64
}

// tenant exists while it has tasks. Only updateLocked may change used, ready and turn.
type tenant struct {
	id    tenantID
	tasks int
	used  slotCount
	ready [classCount]list.List // of *task
	// turn is the value of lastTurn when the tenant was created, or last got a slot for the class.
	turn [classCount]uint64
}

// precedes reports whether t is served in class c before other is served in otherClass.
func (t *tenant) precedes(c class, other *tenant, otherClass class) bool {
	return cmp.Or(cmp.Compare(t.used.total, other.used.total), cmp.Compare(t.turn[c], other.turn[otherClass])) < 0
}

func newScheduler(p typed.EffectPolicy) *scheduler {
	limit := slotCount{total: p.Concurrency, retries: max(p.Concurrency/2, 1)}
	s := &scheduler{limit: limit, tenantLimit: limit, tenants: map[tenantID]*tenant{}, stalled: map[uint64]int{}}
	if p.HasTenants {
		s.tenantLimit = slotCount{total: max(limit.total/2, 1), retries: max(limit.retries/2, 1)}
	}
	for c := range classCount {
		s.eligible[c] = btree.NewBTreeGOptions(func(a, b *tenant) bool { return a.precedes(c, b, c) }, btree.Options{NoLocks: true})
	}
	return s
}

func (s *scheduler) tenantLocked(id tenantID) *tenant {
	if s.tenants[id] == nil {
		s.lastTurn++
		s.tenants[id] = &tenant{id: id, turn: [classCount]uint64{s.lastTurn, s.lastTurn}}
	}
	return s.tenants[id]
}

// updateLocked calls change, and corrects the tenant's positions in eligible.
func (s *scheduler) updateLocked(t *tenant, change func()) {
	for c := range classCount {
		s.eligible[c].Delete(t)
	}
	change()
	for c := range classCount {
		if t.ready[c].Len() > 0 && t.used.isBelow(s.tenantLimit, c) {
			s.eligible[c].Set(t)
		}
	}
}

// setSlotLocked makes an attempt hold a slot or release it. It is idempotent, and does not check the limits.
func (s *scheduler) setSlotLocked(a *attempt, hasSlot bool) {
	if a.hasSlot == hasSlot {
		return
	}
	a.hasSlot = hasSlot
	t, delta := a.task, -1
	if hasSlot {
		delta = 1
	}
	s.used.add(t.class, delta)
	s.updateLocked(t.tenant, func() { t.tenant.used.add(t.class, delta) })
}

// dispatchAndUnlock assigns the free slots. It must end every change that may free a slot or make a task ready.
func (s *scheduler) dispatchAndUnlock() {
	defer s.mu.Unlock()
	for t := s.nextLocked(); t != nil; t = s.nextLocked() {
		s.lastTurn++
		s.updateLocked(t.tenant, func() { t.tenant.turn[t.class] = s.lastTurn })
		t.queue.grantLocked(t)
	}
}

// nextLocked returns the task that gets the next slot, or nil.
func (s *scheduler) nextLocked() (next *task) {
	for c := range classCount {
		t, ok := s.eligible[c].Min()
		if !ok || !s.used.isBelow(s.limit, c) {
			continue
		}
		if next == nil || t.precedes(c, next.tenant, next.class) {
			next = t.ready[c].Front().Value.(*task)
		}
	}
	return next
}
