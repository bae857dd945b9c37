package statemachine

import (
	"reflect"
	"time"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
)

// This file implements the interfaces of package backing, through which package diskstate stores the Maps of a state on disk.
// The first of three layers that has a key determines its element:
//
//	backing.Map           decoded elements that the command may still modify, until Scope.Flush
//	the table's changes   encoded entries and tombstones, until a commit is durable
//	the bbolt bucket      committed entries
var (
	_ backing.Machine  = (*machine)(nil)
	_ backing.Field    = stored{}
	_ value.EncodedMap = stored{}
)

func (m *machine) ResetBacked() (*value.Outline, error) {
	m.isBacked = true
	if err := m.reset(); err != nil {
		return nil, err
	}
	return m.stateType.Outline(reflect.ValueOf(m.state).Elem()), nil
}

func (m *machine) SetScope(s *backing.Scope) { m.commands.disk = s }

// queryInTransaction executes a read between writes. Unlike them, it does not keep the elements that it loads from disk.
func (c *commandTable) queryInTransaction(state any, query []byte) ([]byte, error) {
	if c.disk != nil {
		c.disk.IsReadOnly = true
		defer func() { c.disk.IsReadOnly = false }()
	}
	return c.query(state, query)
}

func (m *machine) Reschedule() {
	m.attachLinks()
	m.recountTenants()
	if m.commands.indexes != nil {
		m.commands.indexes.readBuilds()
		m.commands.indexes.verifySamples()
	}
	m.reschedule(m.state)
}

func (s stored) Table() backing.Table {
	if m, _, _ := s.untyped(); m.disk != nil {
		return m.disk.Table
	}
	return nil
}

func (s stored) CanAttach(b backing.Binding) bool {
	_, _, entryType := s.untyped()
	return (&backing.Map{Binding: b, Pair: entryType}).IsSorted()
}

func (s stored) Attach(b backing.Binding) {
	m, _, entryType := s.untyped()
	m.disk = &backing.Map{Binding: b, Pair: entryType}
}

// Attach also rebuilds the firing order, which stays in memory.
func (s storedTimers) Attach(b backing.Binding) {
	s.stored.Attach(b)
	s.timers.enqueueAll()
}

func (s stored) MoveTo(b backing.Binding) {
	m, entries, entryType := s.untyped()
	disk := &backing.Map{Binding: b, Pair: entryType}
	s.Each(func(key, elem reflect.Value) {
		entry, k, v := s.newEntry()
		k.Set(key)
		v.Set(elem)
		disk.Set(key.Interface(), entry)
	})
	reflect.ValueOf(entries).Elem().SetZero()
	m.disk = disk
}

func (s stored) AcceptsEncoded() bool { return s.Table() != nil }

// AcceptsEncoded returns false, because the firing order needs every deadline.
func (storedTimers) AcceptsEncoded() bool { return false }

// AcceptsEncoded excludes the first entry, which schedules the cleanup.
func (s storedFeed) AcceptsEncoded() bool { return s.Len() > 0 && s.stored.AcceptsEncoded() }

func (s stored) PutEncoded(key any, entry []byte) { s.Table().Put(backing.SortKey(key), entry) }

// diskBound returns the bound for a scan that starts at a key, or at one end if start is nil. A backward scan always skips start.
func diskBound(start any, skipsStart, isBackward bool) string {
	switch {
	case start == nil && isBackward:
		return backing.End
	case start == nil:
		return backing.Start
	case skipsStart && !isBackward:
		return backing.Successor(backing.SortKey(start))
	}
	return backing.SortKey(start)
}

// backlogOnDisk caches its result, because the server requests the backlog after every command.
func (o *Outbox[A]) backlogOnDisk() typed.Backlog {
	if cached, ok := o.entries.disk.Summary.(typed.Backlog); ok {
		return cached
	}
	b := typed.Backlog{Len: o.Len(), Resumed: o.entries.At(outboxHeader).Resumed}
	if b.Len > 0 {
		oldest, _, _ := First(o.entries.From(outboxHeader + 1))
		b.Oldest = time.Unix(0, oldest)
		b.NewestID, _, _ = First(o.entries.Backward())
	}
	o.entries.disk.Summary = b
	return b
}
