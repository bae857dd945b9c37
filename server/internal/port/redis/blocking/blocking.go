// Package blocking decides when a command that has nothing yet is tried again; see server.WouldBlock.
//
// An attempt is an ordinary write or read, which the connection of the client makes. A failed attempt answers with a commands.Wait, which
// has the versions of the keys that it has seen. The waiter then stands in the queue of its group (queue.go), in one cohort with the
// waiters that have an equal command (cohort.go). The queue follows each distinct key through package watch (key.go), and gives a waiter
// its turn when one of its keys has another version. The work for an event depends on the keys that it concerns, and only
// logarithmically on the number of waiters.
//
// Waiters exist only in the memory of the node that has their clients. The log and the other nodes know nothing of them.
package blocking

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// Room has the waiters of one server. They end with an error when the hub is closed.
type Room struct {
	hub             *watch.Hub
	electionTimeout time.Duration
	arrivals        atomic.Uint64

	mu     sync.Mutex // also guards the queues, their keys and their waiters
	queues map[*node.Group]*queue
}

// New makes an empty room. The machines of its groups have to come from [Watch].
func New(hub *watch.Hub, electionTimeout time.Duration) *Room {
	return &Room{hub: hub, electionTimeout: electionTimeout, queues: map[*node.Group]*queue{}}
}

// Waiter is one command that may have to wait. One goroutine calls its methods.
type Waiter struct {
	room    *Room
	group   *node.Group
	command string
	kind    commands.Kind
	arrival uint64
	turn    chan error

	queue   *queue  // nil until an attempt has failed
	cohort  *cohort // nil = it is in none
	hasTurn bool    // turn has delivered, or is about to
	held    []*key  // the keys that its turn keeps other waiters from
}

// Arrive fixes the place of an encoded command in the order of arrival. Call it before the first attempt, and Leave after the last.
func (r *Room) Arrive(g *node.Group, command []byte, kind commands.Kind) *Waiter {
	return &Waiter{room: r, group: g, command: string(command), kind: kind, arrival: r.arrivals.Add(1), turn: make(chan error, 1)}
}

// Become replaces the command after a failed attempt, before Wait. The attempt then counts as one of the new command.
func (w *Waiter) Become(command []byte) {
	w.room.mu.Lock()
	defer w.room.mu.Unlock()
	w.command = string(command)
}

// Wait reports that an attempt has failed at an index of the log. The channel delivers once: nil when it is time for the next attempt,
// or an error for Backend.Failure if this node cannot serve the waiter any more. After nil, later waiters for the same keys stand still
// until the next call of Wait or Leave.
func (w *Waiter) Wait(index uint64, versions []commands.Version) <-chan error {
	r := w.room
	r.mu.Lock()
	defer r.mu.Unlock()
	if w.queue == nil {
		w.queue = r.queueLocked(w.group)
		w.queue.waiters++
	}
	seen := attempt{at: after(index), versions: versions}
	if w.kind == commands.Write {
		seen.at = within(index)
	}
	w.queue.remove(w)
	w.queue.add(w, seen)
	w.queue.signal()
	return w.turn
}

// Leave removes the waiter. If it had the turn, the next waiter gets it.
func (w *Waiter) Leave() {
	w.room.mu.Lock()
	defer w.room.mu.Unlock()
	if q := w.queue; q != nil {
		q.remove(w)
		q.waiters--
		w.queue = nil
		q.signal()
	}
}

// moment orders the states of a group. An entry may have many commands, so a write sees a state within its entry, and a read sees the
// state after an entry. Two writes of one entry have the same moment, and their order is not known.
type moment uint64

func within(index uint64) moment { return moment(2 * index) }
func after(index uint64) moment  { return moment(2*index + 1) }
