package follow

import (
	"encoding/binary"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/typed/footprint"
	"github.com/connectraft/connect/server/internal/wrap"
	"github.com/connectraft/connect/statemachine"
)

// Watch wraps a constructor of machines, so that each machine tells the hub which reads may have changed.
func (h *Hub) Watch(machines func(group uint64) (statemachine.Machine, error)) func(uint64) (statemachine.Machine, error) {
	return func(group uint64) (statemachine.Machine, error) {
		m, err := machines(group)
		if err != nil {
			return nil, err
		}
		h.isOnDisk.Store(statemachine.DurableOf(m) != nil)
		return &machine{Machine: wrap.Machine{Machine: m}, hub: h, group: group, tracker: trackerOf(m)}, nil
	}
}

// trackerOf returns the tracker of a machine inside the server's wrappers, or nil. A wrapper of the service may have a state
// of its own, which no tracker sees.
func trackerOf(m statemachine.Machine) *footprint.Tracker {
	switch m := m.(type) {
	case interface{ Tracker() *footprint.Tracker }:
		return m.Tracker()
	case interface{ Wrapped() statemachine.Machine }:
		return trackerOf(m.Wrapped())
	}
	return nil
}

// machine runs in the apply stage.
type machine struct {
	wrap.Machine
	hub     *Hub
	group   uint64
	tracker *footprint.Tracker // nil = every command may change every read
}

// news is what the apply stage shares with a feed.
type news struct {
	isAllStale atomic.Bool
	changedAt  atomic.Uint64 // the index of the last command that has set isAllStale

	sync.Mutex
	byID  map[uint64]*read
	stale []*read // as the tracker has found; each at most once after it has run
}

func (m *machine) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	answer, err := m.Machine.Apply(meta, command)
	if m.tracker == nil {
		if f := m.hub.feedOf(m.group); f != nil {
			f.news.changedAt.Store(meta.Index)
			f.staleAll()
		}
	}
	return answer, err
}

func (m *machine) Restore(r io.Reader) error {
	err := m.Machine.Restore(r)
	if f := m.hub.feedOf(m.group); f != nil {
		f.staleAll()
	}
	return err
}

func (f *feed) staleAll() {
	if !f.news.isAllStale.Swap(true) {
		signal(f.wake)
	}
}

func (f *feed) staleOne(r *read) {
	f.news.Lock()
	f.news.stale = append(f.news.stale, r)
	isFirst := len(f.news.stale) == 1
	f.news.Unlock()
	if isFirst {
		signal(f.wake)
	}
}

// A feed asks a machine in memory with a ticket in place of the query: this byte and the id of the read. Query then knows which read
// to note the footprint and the time of. No command begins with the byte, so the ports admit no ticket from a client.
const ticketFormat = 0xff

func ticket(id uint64) []byte { return binary.BigEndian.AppendUint64([]byte{ticketFormat}, id) }

func (m *machine) Query(query []byte) (answer []byte, err error) {
	if len(query) != 1+8 || query[0] != ticketFormat {
		return m.Machine.Query(query)
	}
	var r *read
	if f := m.hub.feedOf(m.group); f != nil {
		f.news.Lock()
		r = f.news.byID[binary.BigEndian.Uint64(query[1:])]
		f.news.Unlock()
	}
	if r == nil {
		return nil, nil // its last subscriber has left
	}
	defer func(begun time.Time) { r.took.Store(int64(time.Since(begun))) }(time.Now())
	if m.tracker == nil {
		return m.Machine.Query(r.query)
	}
	spans := m.tracker.Run(&r.footprint, func() { answer, err = m.Machine.Query(r.query) })
	r.spans.Store(int64(spans))
	return answer, err
}
