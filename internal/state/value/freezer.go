package value

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// A snapshot is written concurrently with commands, using copy-on-write:
//
//   - Plain values are copied, and Sorted maps are cloned in constant time (frozen.go).
//   - Fields outside these maps that contain references are encoded into memory immediately.
//   - A cloned map shares its elements' references with the live state. Before the map exposes an element to a command, it
//     therefore saves the element's encoding (guard.go). Other elements may share those references, so the encoding of each
//     reference is saved too, including references in fields outside the maps (preimage.go).
//   - A cloned map releases the entries that have been written, so that the elements that commands replace become garbage.
//   - The snapshot writer encodes the remaining elements in short batches under the Freezer's lock, which commands also hold. This
//     prevents data races even if elements share memory, and marshalers never run concurrently with a command or a read.
//
// The output equals that of Type.Write at the time of the freeze, unless a command modifies memory shared by unequal references,
// such as a slice and its subslice. The live state is never modified.
//
// All replicas freeze at about the same index, so a long encoding stall would make the group unavailable. After one such stall
// the Freezer disables itself, and the replicas take blocking snapshots in turn. It stays disabled, because neither a marshaler's
// output size nor the number of elements that a command accesses can be predicted.
//
// During its turn, a replica may still obtain a view from Freezer.Copy, if only Go maps of plain values are too large (mapcopy.go).
const (
	// fieldBytesMax limits the encoded size of the fields outside Sorted maps that contain references.
	fieldBytesMax = 1 << 20
	// waitBytesMax limits the size of one element with references, and the total size preserved for one command.
	waitBytesMax = 32 << 20
)

// Freezer creates point-in-time views of one state machine's state. Its methods must be called on the state machine's goroutine.
// Several views may be open at once.
//
// Invariants:
//
//   - Only Freeze and Copy increase guards, on the state machine's goroutine. A command or read that has found it to be 0 can therefore
//     finish without the lock. Any goroutine may decrease it, while holding mu.
//   - Otherwise a command or read holds mu from start to end, also on behalf of the goroutines that it starts. Those synchronize
//     with each other through the locks of the Guarded map and of preimages.
//   - A snapshot writer never writes its output while it holds mu.
//   - Disabling affects only later calls of Freeze and Copy. Open views remain valid.
type Freezer struct {
	// OnDisable, if set, is called when the Freezer disables Freeze, and again if it later disables Copy. It may run on any goroutine
	// and must not block.
	OnDisable func(field, reason, remedy string)
	// LacksMemory is set if the last call of Copy failed only because its reservation did.
	LacksMemory bool

	state       *Type
	mode        atomic.Int32 // modeFreeze, modeCopy or modeBlock; it only rises
	guards      atomic.Int64 // number of open Guards; commands and reads skip the lock while it is 0
	isContended atomic.Bool  // a command or read had to wait for mu

	mu        sync.Mutex   // guards the memory that the state shares with frozen states, and all Guards
	isCommand bool         // a command holds mu
	kept      atomic.Int64 // bytes preserved for the current command
}

// The modes of a Freezer. Each includes the bits of the previous one, so an atomic Or raises the mode.
const (
	modeFreeze int32 = 0b00 // Freeze and Copy work
	modeCopy   int32 = 0b01 // only Copy works
	modeBlock  int32 = 0b11 // neither works
)

// NewFreezer returns a Freezer for the given state type.
func NewFreezer(state *Type) *Freezer { return &Freezer{state: state} }

// LockForRead excludes snapshot writers, and reports whether the caller must call Unlock. f may be nil.
func (f *Freezer) LockForRead() bool {
	if f == nil || f.guards.Load() == 0 {
		return false
	}
	if !f.mu.TryLock() {
		f.isContended.Store(true)
		f.mu.Lock()
	}
	return true
}

// LockForCommand is like LockForRead, for a caller that may modify the state.
func (f *Freezer) LockForCommand() bool {
	if !f.LockForRead() {
		return false
	}
	f.isCommand = true
	f.kept.Store(0)
	return true
}

// Unlock releases the lock after a command or a read.
func (f *Freezer) Unlock() {
	if f.isCommand {
		f.isCommand = false
	}
	f.mu.Unlock()
}

// disable raises the mode to at least the given one.
func (f *Freezer) disable(mode int32, field, reason, remedy string) {
	if previous := f.mode.Or(mode); previous < mode && f.OnDisable != nil {
		f.OnDisable(field, reason, remedy)
	}
}

// References returns the paths of the state's slices, maps, pointers and custom-marshaled types, split by whether they are inside
// the elements of a Sorted map.
func (f *Freezer) References() (inElements, outside []string) {
	var visit func(t *Type, path string, to *[]string)
	visit = func(t *Type, path string, to *[]string) {
		switch {
		case t.isPlain():
		case t.kind == KindStruct:
			for _, part := range t.fields {
				visit(part.Type, t.pathOf(path, part), to)
			}
		case t.kind == KindArray:
			visit(t.elem, path+"[]", to)
		case t.isCopied() && to == &outside:
			visit(t.elem, path+"[]", &inElements)
		default:
			*to = append(*to, path)
		}
	}
	visit(f.state, f.state.goType.String(), &outside)
	return inElements, outside
}

// pathOf appends the Go name of f to path.
func (t *Type) pathOf(path string, f field) string { return path + "." + t.goType.Field(f.index).Name }

func mebibytes(bytes int) string { return fmt.Sprintf("%d MiB", bytes>>20) }
