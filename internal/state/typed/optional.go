package typed

import (
	"errors"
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

// ErrCannotSave is the error of a snapshot or a commit that would lose data, because of a value in
// the state. The machine remains usable, and a write may correct the value.
var ErrCannotSave = errors.New("the state cannot be saved")

// QuickReader is a statemachine.Durable that predicts the cost of its reads. A read normally uses
// View, which sees only committed data, so it may have to wait for the next Commit. If Quick
// returns true, the node instead calls Query between two commands, which blocks writes meanwhile.
type QuickReader interface{ Quick(query []byte) bool }

// Scheduler is a machine with deadlines. NextWake returns the earliest, or the zero time.
type Scheduler interface{ NextWake() time.Time }

// Sampler is a machine that can checksum a sample of its state, whether that is in memory or on disk.
type Sampler interface {
	Sample(value.DigestFunc) value.Digest
}

// ReplayChecker is a machine that checks whether its replay reproduces what the previous binary has acknowledged.
type ReplayChecker interface {
	// AfterEntry is called after each log entry, with its replicated time. An error stops the replica.
	AfterEntry(index uint64, clock int64) error
	// CheckEnd returns the index of the last entry that may fail the check, or 0. No state before it should be stored, because the
	// previous binary must be able to start with its data.
	CheckEnd() uint64
	// MarkUnstable reports the fields of the state that differ between members with the same binary, and whether results do.
	MarkUnstable(fields []string, hasResults bool)
	// SetStanding is called after each comparison with a peer. hasQuorum is set if a quorum of voters is
	// known to run this binary.
	SetStanding(hasQuorum, isOutvoted bool)
	// ZoneData returns the version of the time zone database that the process uses.
	ZoneData() string
}

// RunningReporter is a machine that reports the name of the command that it is applying.
type RunningReporter interface{ Running() string }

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
