// Package backing connects a statemachine.Map to a table of encoded entries outside the heap. It is the boundary between package
// statemachine, which has the Go types and is linked by clients, and package diskstate, which implements the tables with bbolt.
package backing

import (
	"io"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/internal/state/value"
)

// Table is an ordered collection of encoded entries. Len, Get and Scan may be called concurrently with each other. The bytes of an
// entry are never modified. A method that fails calls [Scope.Abort], because the methods of a Map cannot return errors.
type Table interface {
	Len() int
	// Get returns nil if the key is absent.
	Get(key string) (encoded []byte)
	// Put copies encoded.
	Put(key string, encoded []byte)
	Delete(key string)
	// Scan returns the first entries with a key >= bound in ascending order, or with a key < bound in descending order. It returns
	// at most limit entries, and none only if none exists.
	Scan(bound string, isBackward bool, limit int) []Entry
}

// Savepoint reverts the changes of an atomic write. Savepoints do not nest.
type Savepoint interface {
	Begin()
	End(rollsBack bool)
}

// Entry holds the results of [SortKey] and of value.MapField.AppendEntry.
type Entry struct {
	Key     string
	Encoded []byte
}

// Binding is a table together with the context that a Map needs to use it.
type Binding struct {
	Table Table
	Field *value.MapField
	Scope *Scope
}

// Field is implemented by the value.Sorted of a Map, Timers or Outbox.
type Field interface {
	// Table returns the table of the Map that the field holds now, or nil if that Map is in memory.
	Table() Table
	// CanAttach reports whether the table is sorted correctly for the field's key type.
	CanAttach(Binding) bool
	// Attach gives an empty field the contents of the table.
	Attach(Binding)
	// MoveTo copies the field's entries into an empty table, which the field uses from then on.
	MoveTo(Binding)
}

// Machine is implemented by the result of statemachine.NewMachine.
type Machine interface {
	// ResetBacked replaces the state with the initial state, and returns its outline. From then on the machine reports no digest.
	ResetBacked() (*value.Outline, error)
	// SetScope must follow ResetBacked.
	SetScope(*Scope)
	// ReadState decodes a snapshot into the initial state. Reschedule must be called once the state is complete.
	ReadState(io.Reader) error
	Reschedule()
	// CheckReadable returns an error if a field outside the Maps could be encoded, but not restored.
	CheckReadable() error
	// SnapshotHeader returns the bytes that precede the encoded state in a snapshot.
	SnapshotHeader() []byte
	State() any
	// Sample returns the result of sum for the state, or no sums if the state has a Hash method.
	Sample(sum value.DigestFunc) value.Digest
}

// Scope is shared by all backed Maps of a state. It tracks the elements that the current command may modify, and the first failure.
type Scope struct {
	// IsReadOnly is set while no element can be modified, so that decoded elements need not be retained.
	IsReadOnly bool
	// IsSampling is set while no request depends on the elements. One that cannot be decoded then causes a panic, but no failure.
	IsSampling bool
	// DetectsLostChanges makes Flush fail with [ErrLostChange]. It is for tests, because it keeps released elements in memory.
	DetectsLostChanges bool
	// MayEvict allows evictions, which are safe only if each command accesses its elements from one goroutine; see evict.go.
	MayEvict bool
	// Savepoint covers all tables of the state.
	Savepoint Savepoint

	failure atomic.Pointer[error]
	// mu guards the fields below and Map.live, because a command may read from several goroutines.
	mu      sync.Mutex
	pending []*Map
	// loadedBytes is the size of the elements that have become live since the last flush or eviction.
	loadedBytes uint64
	// isLarge is set once the command has loaded pressureCheckBytes.
	isLarge bool
}

// Flush encodes the elements that were set or may have been modified since the last call, and stores them in their tables.
func (s *Scope) Flush() {
	wasReadOnly := s.IsReadOnly
	s.IsReadOnly = true // encoding reads a backed Map that the command has moved into an element
	for _, m := range s.pending {
		m.flush()
	}
	clear(s.pending)
	s.isLarge = false
	s.pending, s.loadedBytes, s.IsReadOnly = s.pending[:0], 0, wasReadOnly
}

// Begin starts an atomic write. It first stores the live elements of earlier handlers, so that a rollback can discard all of them.
func (s *Scope) Begin() {
	s.Flush()
	s.Savepoint.Begin()
}

// End ends an atomic write.
func (s *Scope) End(rollsBack bool) {
	if rollsBack {
		for _, m := range s.pending {
			m.live, m.released = nil, nil
		}
	}
	s.Savepoint.End(rollsBack)
}

// Fail records a failure. It may be called from any goroutine.
func (s *Scope) Fail(err error) { s.failure.CompareAndSwap(nil, &err) }

// Abort calls Fail and panics. The service may recover the panic, so the owner of the state must check Err after every call.
func (s *Scope) Abort(err error) {
	s.Fail(err)
	panic(err)
}

// Err returns the first error passed to Fail. After such an error the state is undefined.
func (s *Scope) Err() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}
