package statemachine

import (
	"reflect"
	"time"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/typed/backing"
	"github.com/connectraft/connect/internal/typed/footprint"
	"github.com/connectraft/connect/internal/value"
)

// This file implements the interfaces of package backing, through which package diskstate stores the Maps of a state on disk.
var (
	_ backing.Machine = (*machine)(nil)
	_ backing.Field   = stored[int, int]{}
)

func (m *machine) ResetBacked() (*value.Outline, error) {
	m.isBacked = true
	if err := m.reset(); err != nil {
		return nil, err
	}
	return m.stateType.Outline(reflect.ValueOf(m.state).Elem()), nil
}

func (m *machine) Reschedule() {
	m.recountTenants()
	m.reschedule(m.state)
}

func (s stored[K, V]) Table() backing.Table {
	if s.disk == nil {
		return nil
	}
	return s.disk.Table
}

func (s stored[K, V]) CanAttach(b backing.Binding) bool {
	return (&backing.Map[K, V]{Binding: b}).IsSorted()
}

func (s stored[K, V]) Attach(b backing.Binding) { s.disk = &backing.Map[K, V]{Binding: b} }

// Attach also rebuilds the firing order, which stays in memory.
func (s storedTimers[K]) Attach(b backing.Binding) {
	s.stored.Attach(b)
	for key, d := range s.All() {
		s.timers.enqueue(key, d)
	}
}

func (s stored[K, V]) MoveTo(b backing.Binding) {
	disk := &backing.Map[K, V]{Binding: b}
	for key, elem := range s.All() {
		disk.Set(key, elem)
	}
	s.tree.Clear()
	s.disk = disk
}

func (m *Map[K, V]) scanDisk(r footprint.Range[K], visit func(K, boxed[V]) bool) {
	bound := backing.Start
	switch {
	case r.IsBackward && r.HasTo:
		bound = backing.SortKey(r.To)
	case r.IsBackward:
		bound = backing.End
	case r.HasFrom:
		bound = backing.SortKey(r.From)
	}
	m.disk.Scan(bound, r.IsBackward, func(key K, elem V) bool { return visit(key, boxed[V]{elem}) })
}

func (m *Map[K, V]) scanDiskAfter(pivot K, isBackward bool, visit func(K, boxed[V]) bool) {
	bound := backing.SortKey(pivot)
	if !isBackward {
		bound = backing.Successor(bound)
	}
	m.disk.Scan(bound, isBackward, func(key K, elem V) bool { return visit(key, boxed[V]{elem}) })
}

// backlogOnDisk caches its result, because the server requests the backlog after every command.
func (o *Outbox[A]) backlogOnDisk() typed.Backlog {
	if cached, ok := o.entries.disk.Summary.(typed.Backlog); ok {
		return cached
	}
	b := typed.Backlog{Len: o.Len(), Resumed: o.entries.At(outboxHeader).Resumed}
	if b.Len > 0 {
		for id := range o.entries.From(outboxHeader + 1) {
			b.Oldest = time.Unix(0, id)
			break
		}
		for id := range o.entries.Backward() {
			b.NewestID = id
			break
		}
	}
	o.entries.disk.Summary = b
	return b
}
