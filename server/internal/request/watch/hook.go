package watch

import (
	"cmp"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/firstbyte"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/statemachine"
)

// Hook notifies the hub of the reads that a state machine may have changed. It runs in the apply stage.
type Hook struct {
	hub     *Hub
	group   uint64
	tracker *footprint.Tracker // if nil, every command invalidates all reads
}

// NewHook returns the hook for the state machine of a group.
func (h *Hub) NewHook(group uint64, m statemachine.Machine) *Hook {
	h.isOnDisk.Store(adapter.DurableOf(m) != nil)
	hook := &Hook{hub: h, group: group}
	// Do not unwrap m: a wrapper in the service may have state of its own, which the tracker does not cover.
	if tracked, ok := m.(typed.Machine); ok {
		hook.tracker = tracked.Tracker()
	}
	return hook
}

// changeSet records which watched reads the apply stage has invalidated.
type changeSet struct {
	isAllStale atomic.Bool
	changedAt  atomic.Uint64 // index of the last command that set isAllStale

	sync.Mutex
	byID  map[uint64]*read
	stale []*read // reads invalidated by the tracker, at most once per execution
}

// AfterApply counts a command, and marks all reads of the group as stale, unless a tracker has already marked the affected ones.
func (h *Hook) AfterApply(index uint64) {
	h.hub.addDemand(0)
	if h.tracker != nil {
		return
	}
	h.hub.eachNotifier(h.group, func(n *notifier) {
		n.changes.changedAt.Store(index)
		n.invalidateAll()
	})
}

// AfterRestore marks all reads and key watches of the group as stale.
func (h *Hook) AfterRestore() {
	h.hub.eachNotifier(h.group, (*notifier).invalidateAll)
	h.invalidateAllKeys()
}

func (n *notifier) invalidateAll() {
	if !n.changes.isAllStale.Swap(true) {
		async.Signal(n.wake)
	}
}

func (n *notifier) invalidate(r *read) {
	n.changes.Lock()
	n.changes.stale = append(n.changes.stale, r)
	isFirst := len(n.changes.stale) == 1
	n.changes.Unlock()
	if isFirst {
		async.Signal(n.wake)
	}
}

// A notifier queries an in-memory machine with a ticket instead of the query: this byte, followed by the ID of the read. No command starts
// with this byte, so the ports reject a ticket from a client.
const ticketFormat = firstbyte.WatchTicket

func ticket(id uint64) []byte { return binary.BigEndian.AppendUint64([]byte{ticketFormat}, id) }

// IsTicket reports whether a query is a ticket, which must be passed to [Hook.RunRead].
func IsTicket(query []byte) bool { return len(query) == 1+8 && query[0] == ticketFormat }

// RunRead calls query with the watched read that a ticket identifies, and records the read's footprint and duration.
func (h *Hook) RunRead(ticket []byte, query func([]byte) ([]byte, error)) (response []byte, err error) {
	var r *read
	h.hub.eachNotifier(h.group, func(n *notifier) {
		n.changes.Lock()
		r = cmp.Or(r, n.changes.byID[binary.BigEndian.Uint64(ticket[1:])])
		n.changes.Unlock()
	})
	if r == nil {
		return nil, nil // the last watcher was canceled
	}
	defer func(start time.Time) { r.took.Store(int64(time.Since(start))) }(time.Now())
	if h.tracker == nil {
		return query(r.query)
	}
	spans := h.tracker.Run(&r.footprint, func() { response, err = query(r.query) })
	r.spans.Store(int64(spans))
	return response, err
}
