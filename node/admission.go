package node

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"sync/atomic"
)

// admission bounds what a group has accepted and not finished, and with it what the process has.
// While there is room it costs an addition for each of the two.
type admission struct {
	group budget
	node  *budget // shared by all groups
}

// enter admits a command of n bytes or says that there is no room.
func (a *admission) enter(n int) bool {
	if !a.group.enter(n) {
		return false
	}
	if a.node.enter(n) {
		return true
	}
	a.group.leave(n)
	return false
}

// wait admits a command of n bytes as soon as there is room and all that came before have it. It
// ends with the cause of ctx, or with errAdmissionClosed.
func (a *admission) wait(ctx context.Context, n int) error {
	if err := a.group.wait(ctx, n); err != nil {
		return err
	}
	// Callers that wait here hold room of their group, and give it back only when commands end that
	// have room of both. So the waits cannot lock each other.
	if err := a.node.waitFor(ctx, n, &a.group); err != nil {
		a.group.leave(n)
		return err
	}
	return nil
}

func (a *admission) leave(n int) {
	a.node.leave(n)
	a.group.leave(n)
}

// close refuses all calls that wait for the group, wherever that is, and those that come later.
func (a *admission) close() {
	a.group.close()
	a.node.dismiss(&a.group)
}

// errAdmissionClosed: waiting does not help any more. The group has stopped or the node closes.
var errAdmissionClosed = errors.New("node: admission has ended")

// budget is one bound, in commands and in bytes. One command always fits an empty budget.
//
// Waiting calls stand in a queue, and room that comes free goes to its head, from the call that frees it: one
// waiter wakes for each command that fits, in the order of arrival, and no call passes the queue.
type budget struct {
	commandsMax, bytesMax uint64
	// used holds the commands above budgetBytesBits and their bytes below. It may exceed the bounds
	// for the moment in which somebody finds out that there is no room.
	used    atomic.Uint64
	waiting atomic.Int64 // the length of the queue
	mu      struct {
		sync.Mutex
		queue list.List // of *waiter
	}
	closed atomic.Bool // changes with the mutex held
}

// waiter is one call that waits for room.
type waiter struct {
	bytes    int
	of       *budget   // its end ends the wait too; nil = there is none
	admitted chan bool // takes one answer; false = the budget has ended
}

// budgetBytesBits is how much of used counts bytes. The options keep both parts far from their ends.
const (
	budgetBytesBits     = 38
	inflightBytesMax    = 1 << (budgetBytesBits - 1)
	inflightCommandsMax = 1 << (64 - budgetBytesBits - 1)
)

// limit sets the bounds, before the budget is used.
func (g *budget) limit(commands int, bytes int64) {
	g.commandsMax, g.bytesMax = uint64(commands), uint64(bytes)
}

func cost(n int) uint64 { return 1<<budgetBytesBits + uint64(n) }

// commands returns how many commands are inside.
func (g *budget) commands() int64 { return int64(g.used.Load() >> budgetBytesBits) }

// enter admits a command of n bytes, or says that there is no room or that others wait for it.
func (g *budget) enter(n int) bool {
	if g.waiting.Load() != 0 {
		return false
	}
	if g.count(n) {
		return true
	}
	g.leave(n) // as any other end: somebody may have queued up because of this attempt
	return false
}

// count counts a command in and reports whether it fits.
func (g *budget) count(n int) bool {
	used := g.used.Add(cost(n))
	commands, bytes := used>>budgetBytesBits, used&(1<<budgetBytesBits-1)
	return commands <= g.commandsMax && (bytes <= g.bytesMax || commands == 1)
}

// leave gives the room of a command back. A waiter looks for room after it has announced itself,
// and this looks for waiters after it has made room, so one of the two sees the other.
func (g *budget) leave(n int) {
	g.used.Add(-cost(n))
	if g.waiting.Load() != 0 {
		g.mu.Lock()
		g.grantLocked()
		g.mu.Unlock()
	}
}

// grantLocked admits waiters for as long as the first of them fits.
func (g *budget) grantLocked() {
	for first := g.mu.queue.Front(); first != nil; first = g.mu.queue.Front() {
		w := first.Value.(*waiter)
		if !g.count(w.bytes) {
			g.used.Add(-cost(w.bytes))
			return
		}
		g.removeLocked(first)
		w.admitted <- true // has room for the one answer, so it does not wait
	}
}

func (g *budget) removeLocked(e *list.Element) {
	g.mu.queue.Remove(e)
	g.waiting.Add(-1)
}

// wait admits a command of n bytes, in the order of arrival.
func (g *budget) wait(ctx context.Context, n int) error { return g.waitFor(ctx, n, nil) }

// waitFor is wait for a command that is in another budget already, with whose end the wait ends too.
func (g *budget) waitFor(ctx context.Context, n int, of *budget) error {
	if g.enter(n) {
		return nil
	}
	w := &waiter{bytes: n, of: of, admitted: make(chan bool, 1)}
	g.mu.Lock()
	if g.closed.Load() || of != nil && of.closed.Load() {
		g.mu.Unlock()
		return errAdmissionClosed
	}
	g.waiting.Add(1)
	place := g.mu.queue.PushBack(w)
	g.grantLocked()
	g.mu.Unlock()
	select {
	case admitted := <-w.admitted:
		if !admitted {
			return errAdmissionClosed
		}
		return nil
	case <-ctx.Done():
		g.abandon(w, place)
		return context.Cause(ctx)
	}
}

// abandon takes a waiter out of the queue, or gives back what it has got meanwhile.
func (g *budget) abandon(w *waiter, place *list.Element) {
	g.mu.Lock()
	select {
	case admitted := <-w.admitted:
		g.mu.Unlock()
		if admitted {
			g.leave(w.bytes)
		}
	default:
		g.removeLocked(place)
		g.grantLocked() // the next one may be smaller
		g.mu.Unlock()
	}
}

// close refuses all calls that wait, and those that come later.
func (g *budget) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed.Store(true)
	for first := g.mu.queue.Front(); first != nil; first = g.mu.queue.Front() {
		g.removeLocked(first)
		first.Value.(*waiter).admitted <- false
	}
}

// dismiss refuses the calls that wait on behalf of another budget, which has ended.
func (g *budget) dismiss(of *budget) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for e := g.mu.queue.Front(); e != nil; {
		next := e.Next()
		if w := e.Value.(*waiter); w.of == of {
			g.removeLocked(e)
			w.admitted <- false
		}
		e = next
	}
	g.grantLocked() // the next one may be smaller
}
