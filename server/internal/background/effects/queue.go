package effects

import (
	"cmp"
	"container/list"
	"time"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/async"
)

// tasksMax limits the memory of a queue. It exceeds the size of a full outbox. Further items wait until earlier ones complete.
const tasksMax = 250_000

type taskState uint8

const (
	blocked taskState = iota // behind task.previous
	ready                    // in tenant.ready
	running                  // has task.attempt
	delayed                  // in queue.delayed
	done
)

// task is the leader's record of a pending item. The arguments stay in the outbox.
type task struct {
	id     int64
	queue  *queue
	tenant *tenant
	// previous and next link the tasks of the queue that have the same tenant and a non-empty orderKey.
	orderKey       string
	previous, next *task

	state   taskState
	element *list.Element // set while ready
	attempt *attempt      // set while running
	progress
}

// progress is what a task's failed attempts have determined. It does not change while the task is running.
type progress struct {
	failures  int
	lastError string
	backoff   time.Duration // without jitter
	// class and due describe the next attempt.
	class class
	due   time.Time
	// isExpiring is set if the item has reached its maximum age by due. It is then abandoned instead of attempted.
	isExpiring bool
}

type orderID struct {
	tenant *tenant
	key    string
}

// queue holds the tasks of one outbox for one term, and passes those that get a slot to its worker.
type queue struct {
	*scheduler
	// group is tenantID.group for all tasks.
	group uint64
	// wake is signaled when the worker may have work.
	wake chan struct{}

	tasks   map[int64]*task
	last    map[orderID]*task
	delayed sortedSet[*task] // by due time
	// readyLen counts the ready tasks by class. A tenant's lists may also hold tasks of the previous term.
	readyLen [classCount]int
	// granted holds the attempts that the worker has not taken yet.
	granted []*attempt
	// isSuspended is set while the worker cannot start attempts. Its tasks are then delayed, so that other groups get the slots.
	isSuspended bool
}

func newQueue(s *scheduler, group uint64) *queue {
	isEarlier := func(a, b *task) bool { return cmp.Or(a.due.Compare(b.due), cmp.Compare(a.id, b.id)) < 0 }
	return &queue{scheduler: s, group: group, wake: make(chan struct{}, 1), tasks: map[int64]*task{}, last: map[orderID]*task{},
		delayed: btree.NewBTreeGOptions(isEarlier, btree.Options{NoLocks: true})}
}

// capacity returns how many items to add at most. If they start in the order of the outbox, few have to be known in advance.
func (q *queue) capacity(isFIFO bool) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if isFIFO && q.readyLen[firstAttempt] >= q.limit.total {
		return 0
	}
	return tasksMax - len(q.tasks)
}

// add adds items in the order of their IDs. Those up to lastInherited were left by earlier leaders.
func (q *queue) add(items []typed.Item, lastInherited int64) {
	q.mu.Lock()
	defer q.dispatchAndUnlock()
	for _, item := range items {
		t := &task{id: item.ID, queue: q, tenant: q.tenantLocked(tenantID{item.Tenant, q.group}), orderKey: item.OrderKey}
		q.tasks[t.id] = t
		t.tenant.tasks++
		if order := (orderID{t.tenant, t.orderKey}); order.key != "" {
			t.previous, q.last[order] = q.last[order], t
		}
		if t.previous != nil {
			t.previous.next = t
			continue
		}
		if t.id <= lastInherited {
			t.class = retry
		}
		q.moveLocked(t, ready)
	}
}

// take ends a suspension, and returns the attempts to start. The caller must finish each. next is when a delay ends, or zero.
func (q *queue) take(now time.Time) (granted []*attempt, next time.Time) {
	q.mu.Lock()
	q.isSuspended = false
	for t, ok := q.delayed.Min(); ok; t, ok = q.delayed.Min() {
		if t.due.After(now) {
			next = t.due
			break
		}
		q.moveLocked(t, ready)
	}
	granted, q.granted = q.granted, nil
	q.dispatchAndUnlock()
	return granted, next
}

// finish ends an attempt. next is nil if the item is no longer pending.
func (q *queue) finish(a *attempt, next *progress) {
	q.mu.Lock()
	defer q.dispatchAndUnlock()
	q.finishLocked(a, next)
}

func (q *queue) finishLocked(a *attempt, next *progress) {
	q.setSlotLocked(a, false)
	a.task.attempt = nil
	if next == nil || a.isObsolete {
		q.moveLocked(a.task, done)
		return
	}
	a.task.progress = *next
	q.moveLocked(a.task, delayed)
	async.Signal(q.wake)
}

// suspend releases the slots of the given attempts and of those that were not taken. The queue gets no slots until the next take.
func (q *queue) suspend(unstarted []*attempt) {
	q.mu.Lock()
	defer q.dispatchAndUnlock()
	for _, a := range append(unstarted, q.granted...) {
		q.finishLocked(a, &a.task.progress)
	}
	q.isSuspended, q.granted = true, nil
}

// remove drops the task of an item that has left the outbox. A running task blocks its order key until the attempt ends.
func (q *queue) remove(id int64) {
	q.mu.Lock()
	defer q.dispatchAndUnlock()
	if t := q.tasks[id]; t != nil {
		q.removeLocked(t)
	}
}

func (q *queue) removeLocked(t *task) {
	if t.state == running {
		t.attempt.isObsolete = true
	} else {
		q.moveLocked(t, done)
	}
}

// close removes all tasks at the end of the term.
func (q *queue) close() {
	q.suspend(nil)
	q.mu.Lock()
	defer q.dispatchAndUnlock()
	for _, t := range q.tasks {
		q.removeLocked(t)
	}
}

// grantLocked offers a slot to a ready task.
func (q *queue) grantLocked(t *task) {
	if q.isSuspended {
		q.moveLocked(t, delayed)
	} else {
		q.moveLocked(t, running)
	}
}

// moveLocked changes the state of a task. Only finishLocked may call it for a running task.
func (q *queue) moveLocked(t *task, to taskState) {
	switch t.state {
	case ready:
		q.updateLocked(t.tenant, func() { t.tenant.ready[t.class].Remove(t.element) })
		t.element = nil
		q.readyLen[t.class]--
		async.Signal(q.wake) // the capacity may have grown
	case delayed:
		q.delayed.Delete(t)
	}
	t.state = to
	switch to {
	case ready:
		q.updateLocked(t.tenant, func() { t.element = t.tenant.ready[t.class].PushBack(t) })
		q.readyLen[t.class]++
	case running:
		t.attempt = &attempt{task: t}
		q.setSlotLocked(t.attempt, true)
		q.granted = append(q.granted, t.attempt)
		async.Signal(q.wake)
	case delayed:
		q.delayed.Set(t)
	case done:
		q.unlinkLocked(t)
	}
}

// unlinkLocked deletes all references to a task, and unblocks its successor if the task was the first of its order key.
func (q *queue) unlinkLocked(t *task) {
	switch order := (orderID{t.tenant, t.orderKey}); {
	case t.previous != nil && t.next != nil:
		t.previous.next, t.next.previous = t.next, t.previous
	case t.previous != nil:
		t.previous.next, q.last[order] = nil, t.previous
	case t.next != nil:
		t.next.previous = nil
		q.moveLocked(t.next, ready)
	default:
		delete(q.last, order)
	}
	t.previous, t.next = nil, nil // an abandoned call may retain t

	if len(q.tasks) == tasksMax {
		async.Signal(q.wake)
	}
	delete(q.tasks, t.id)
	t.tenant.tasks--
	if t.tenant.tasks == 0 {
		delete(q.tenants, t.tenant.id)
	}
}

// sortedSet is a btree.BTreeG. With a field of that type, every package that imports server would compile all its methods again.
type sortedSet[T any] interface {
	Set(T) (T, bool)
	Delete(T) (T, bool)
	Min() (T, bool)
	Len() int
}
