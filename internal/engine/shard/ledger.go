package shard

import (
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
)

// Ledger verifies that a split keeps each pending timer and outbox item in exactly one shard. It holds the difference between the
// children and their parent for each timer and effect declaration, in constant memory.
type Ledger map[string]balance

// balance is zero if the children have the same items as their parent. hashSum detects a duplicate that offsets a loss.
type balance struct {
	count   int
	hashSum uint64
}

var ledgerSeed = maphash.MakeSeed()

// AddParent records the pending work of a state machine before Retain.
func (l Ledger) AddParent(machine any) error { return l.add(machine, -1) }

// AddChild records the pending work of a state machine after Retain.
func (l Ledger) AddChild(machine any) error { return l.add(machine, +1) }

// WorkLister is a machine with timers and outboxes.
type WorkLister interface {
	PendingWork(visit func(kind, id string)) error
}

func (l Ledger) add(machine any, sign int) error {
	m, ok := machine.(WorkLister)
	if !ok {
		return nil // only typed in-memory states have timers and outboxes
	}
	return m.PendingWork(func(kind, id string) {
		b := l[kind]
		l[kind] = balance{b.count + sign, b.hashSum + uint64(sign)*maphash.String(ledgerSeed, id)}
	})
}

// Check returns an error unless the children together have exactly the pending work of their parent.
func (l Ledger) Check() (err error) {
	for _, kind := range slices.Sorted(maps.Keys(l)) {
		if b := l[kind]; b != (balance{}) {
			err = errors.Join(err, fmt.Errorf("the pending %s would change (their number by %+d): Retain must keep each of them, "+
				"unmodified, in exactly one shard; use DeleteFunc", kind, b.count))
		}
	}
	return err
}
