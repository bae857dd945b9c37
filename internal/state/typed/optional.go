package typed

import (
	"reflect"
	"time"

	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/internal/state/value"
)

// The node finds the optional methods of a state machine by asserting the interfaces below. A failed assertion only turns a feature
// off, so every implementation must have a compile-time check.

// Machine is the in-memory machine of a typed service. Package statemachine documents the methods.
type Machine interface {
	StateHolder
	Digest() value.Digest
	Freezer() *value.Freezer
	Tracker() *footprint.Tracker
	EffectNames() map[string]string
	PendingTimers() map[string]bool
	// NextTimer returns the earliest deadline, or the zero time.
	NextTimer() time.Time
	TimerStatus() (pending int, isSuspended bool)
	Deadlines() (waker, cleanup time.Time)
	IndexBuilds() []IndexBuild
	OutdatedIndex() string
	HasIndexMismatch() bool
	OnLargeUndoLog(warn func(command string, bytes int))
	CheckTopics(owns func(topic string) bool, warn func(topic string))
}

// StateHolder is a machine that keeps the service's state in a Go value.
type StateHolder interface {
	State() any
	StateType() reflect.Type
}

// Declarer is implemented by the machines of statemachine.NewMachine and of package bolt.
type Declarer interface {
	Declared() (newState any, commands []*Declaration)
}

// Wrapper is a machine that adds behavior to another. M is statemachine.Machine, which this package cannot import.
type Wrapper[M any] interface{ Unwrap() M }

// StoreAdapter is the machine of a statemachine.Store. AfterOpen sets a function that runs whenever the store has been opened.
type StoreAdapter interface{ AfterOpen(func()) }

// Scheduler is a machine with deadlines. NextWake returns the earliest, or the zero time.
type Scheduler interface{ NextWake() time.Time }

// Sampler is a machine that can checksum a sample of its state, whether that is in memory or on disk.
type Sampler interface {
	Sample(value.DigestFunc) value.Digest
}

// Named is a command of a RESP service.
type Named interface{ Name() string }

// DeclarationOf returns the declaration of a statemachine.Command or statemachine.EffectOf.
func DeclarationOf(c interface{ Declaration() *Declaration }) *Declaration { return c.Declaration() }

// HashOf returns the result of Hash if state is a statemachine.Hasher, and 0 otherwise.
func HashOf(state any) uint64 {
	if h, ok := state.(interface{ Hash() uint64 }); ok {
		return h.Hash()
	}
	return 0
}

// As returns machine as the interface T, following any Unwrap() M methods. It returns nil if no machine in the chain is a T.
func As[T, M any](machine M) T {
	found, ok := any(machine).(T)
	if outer, wraps := any(machine).(Wrapper[M]); !ok && wraps {
		return As[T](outer.Unwrap())
	}
	return found
}
