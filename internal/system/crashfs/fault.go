package crashfs

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"syscall"
)

// ErrIO is the error of a failing device, EIO.
var ErrIO error = syscall.EIO

// Fault makes operations of a Mem fail or misbehave. It hits an operation whose kind is in Ops and whose path
// matches Glob, from the Nth such operation on, Times times.
type Fault struct {
	// Ops is the union of the kinds to hit.
	Ops OpKind
	// Glob is a path.Match pattern; without a slash it is matched against the last element of the path. Empty
	// matches every path. A rename is matched by its old name.
	Glob string
	// Nth is the first matching operation to hit, counted from 1 since Inject; 0 is 1.
	Nth int
	// Times is how many operations to hit; 0 is 1, negative is every one from Nth on.
	Times int
	// Do is what happens instead.
	Do Effect
}

// Effect is what a fault does. Fields that make no sense for an operation are ignored.
type Effect struct {
	// Err is what the operation returns; nil lets it go on.
	Err error
	// Short is how many bytes a write that returns Err has written.
	Short int
	// DropPending makes the sync of a file drop the pending bytes: they stay visible until a crash, and no
	// later sync makes them durable. Together with Err this is SyncFailsOnce.
	DropPending bool
	// LoseSync makes a sync return nil and do nothing; a later sync makes the bytes durable.
	LoseSync bool
	// FlipBit flips one bit in what a read returns: bit FlipBitAt modulo the bits that were read.
	FlipBit   bool
	FlipBitAt int
	// Misdirect makes a write go elsewhere and report success.
	Misdirect *Misdirect
	// Hook runs before the operation, without any lock held, so it may block: a stalled disk.
	Hook func(Op)
}

// Misdirect is where a write goes instead.
type Misdirect struct {
	// Name is the file that gets the write; empty means the intended file. If it does not exist, the write is
	// lost.
	Name string
	// Shift is added to the offset. If the result is negative, the write is lost.
	Shift int64
}

// SyncFailsOnce is the effect that real kernels show: the sync returns EIO, the pages count as
// clean, and the next sync succeeds without them (Rebello et al., ATC 2020).
func SyncFailsOnce() Effect { return Effect{Err: ErrIO, DropPending: true} }

// liveFault is an injected fault with its count of matches.
type liveFault struct {
	Fault
	seen int
}

// Inject adds a fault. Several faults may hit one operation: the first error and the first
// misdirection count. The result removes the fault again.
func (m *Mem) Inject(f Fault) (remove func()) {
	f.Nth, f.Times = max(f.Nth, 1), cmp.Or(f.Times, 1)
	lf := &liveFault{Fault: f}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = append(m.faults, lf)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.faults = slices.DeleteFunc(m.faults, func(other *liveFault) bool { return other == lf })
	}
}

// fault runs an operation through the injected faults, and returns their combined effect.
func (m *Mem) fault(op *Op) Effect {
	var out Effect
	for _, do := range m.hits(op) {
		if do.Hook != nil {
			do.Hook(*op)
		}
		if out.Err == nil && do.Err != nil {
			out.Err, out.Short = do.Err, do.Short
		}
		out.DropPending = out.DropPending || do.DropPending
		out.LoseSync = out.LoseSync || do.LoseSync
		if do.FlipBit {
			out.FlipBit, out.FlipBitAt = true, do.FlipBitAt
		}
		out.Misdirect = cmp.Or(out.Misdirect, do.Misdirect)
	}
	return out
}

func (m *Mem) hits(op *Op) []Effect {
	m.mu.Lock()
	defer m.mu.Unlock()
	var effects []Effect
	for _, f := range m.faults {
		if !f.matches(op) {
			continue
		}
		f.seen++
		if f.seen >= f.Nth && (f.Times < 0 || f.seen < f.Nth+f.Times) {
			effects = append(effects, f.Do)
		}
	}
	return effects
}

func (f *liveFault) matches(op *Op) bool {
	if f.Ops&op.Kind == 0 {
		return false
	}
	if f.Glob == "" {
		return true
	}
	name := op.Name
	if !strings.Contains(f.Glob, "/") {
		name = path.Base(name)
	}
	ok, err := path.Match(strings.TrimPrefix(f.Glob, "/"), name)
	return err == nil && ok
}
