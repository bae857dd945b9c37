package contract

import (
	"errors"
	"io"
	"sync/atomic"
)

// View is the state of a machine at one index, from which a snapshot is written.
type View struct {
	Kind ViewKind
	// Write writes the state in the format of the machine's Snapshot method. It may be called once.
	Write func(io.Writer) error
	// Close releases the view, whether or not it was written. It must be called after Write has
	// returned, on any goroutine. A Live view holds nothing, so closing it is optional.
	Close func()
}

// ViewKind determines for how long a snapshot pauses commands.
type ViewKind uint8

const (
	// Live is the state itself. No command may run between the capture and the end of Write.
	Live ViewKind = iota
	// Frozen is captured quickly, and written concurrently with commands.
	Frozen
	// Copied is written like Frozen, but its capture takes time and memory in proportion to the state.
	Copied
)

// ErrCopyIsShared is returned by the view of value.Freezer.Copy if an element of a Map refers to a copied
// Go map, which commands may have changed since. Copy is then disabled, and a blocking snapshot works.
var ErrCopyIsShared = errors.New("value: an element of a Map shares a Go map that was copied")

// Reserve requests the memory for a copy. It returns nil if there is not enough. release may be
// called repeatedly.
type Reserve func(bytes int64) (release func())

// Capturer is a machine of Connect that implements [Capture] itself. A wrapper must forward the
// method: [As] would bypass the Snapshot method of a user's wrapper.
type Capturer interface{ Capture(Reserve) View }

// Freezer is statemachine.Freezer.
type Freezer interface{ Freeze() func(io.Writer) error }

// Capture returns a view of machine. If reserve is nil, it returns quickly, with a Frozen view if
// possible. A caller that can afford a pause passes reserve, and gets a Copied view if possible.
// In all other cases the view is Live.
func Capture(machine interface{ Snapshot(io.Writer) error }, reserve Reserve) View {
	if c, ok := machine.(Capturer); ok {
		return c.Capture(reserve)
	}
	if reserve == nil {
		if write := FreezeOf(machine); write != nil {
			return FrozenView(write)
		}
	}
	return LiveView(machine.Snapshot)
}

// LiveView returns the view that a Snapshot method writes.
func LiveView(write func(io.Writer) error) View { return View{Live, write, func() {}} }

// FrozenView adapts the result of a Freeze method. That function may hold a transaction until it is
// called, so Close calls it with a failing writer, unless Write has called it.
func FrozenView(write func(io.Writer) error) View {
	write = WriteOnce(write)
	return View{Frozen, write, func() { _ = write(abortedWriter{}) }}
}

// abortedWriter fails every write.
type abortedWriter struct{}

func (abortedWriter) Write([]byte) (int, error) { return 0, errors.New("snapshot aborted") }

// FreezeOf returns the result of Freeze if state is a statemachine.Freezer, and nil otherwise.
func FreezeOf(state any) (write func(w io.Writer) error) {
	if f, ok := state.(Freezer); ok {
		return f.Freeze()
	}
	return nil
}

// WriteOnce wraps the result of a Freeze method. Writing releases the frozen state, so every later
// call fails without writing anything, even if the first one failed.
func WriteOnce(write func(io.Writer) error) func(io.Writer) error {
	var isUsed atomic.Bool
	return func(w io.Writer) error {
		if wasUsed := isUsed.Swap(true); wasUsed {
			return errors.New("statemachine: a frozen state can be written only once; call Freeze again")
		}
		return write(w)
	}
}
