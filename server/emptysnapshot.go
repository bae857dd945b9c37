package server

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"

	"github.com/connectraft/connect/internal/typed"
)

// emptySnapshotHook warns once if a snapshot has no data although writes have succeeded. The usual causes are a stub Snapshot
// method, and JSON of unexported fields. It only warns, because the writes may really have left an empty state.
type emptySnapshotHook struct {
	log *slog.Logger
	// hasWrites is set once a write has succeeded. Only the apply stage uses it.
	hasWrites bool
	hasWarned atomic.Bool
	// isFieldless is set if Connect encodes a state without fields. Its snapshots are known to be empty, so the first write warns.
	isFieldless bool
}

func (h *emptySnapshotHook) afterApply(command, response []byte) {
	if typed.Is(command) && !typed.IsUpgrade(command) && !typed.IsError(response) {
		h.hasWrites = true
	}
	if h.isFieldless && h.hasWrites && h.hasWarned.CompareAndSwap(false, true) {
		h.log.Warn("the state has no fields, so snapshots are empty, and a restart loses any data that writes keep elsewhere; " +
			"see \"Data outside the state\" in docs/state-warnings.md")
	}
}

// wrap adds the check to a function that writes the current state. Both h and write may be nil.
func (h *emptySnapshotHook) wrap(write func(io.Writer) error) func(io.Writer) error {
	if h == nil || write == nil || !h.hasWrites {
		return write
	}
	return func(w io.Writer) error {
		var prefix snapshotPrefix
		err := write(io.MultiWriter(w, &prefix))
		if err == nil && prefix.isEmpty() && h.hasWarned.CompareAndSwap(false, true) {
			h.log.Warn("snapshot is empty after successful writes; unless the state is empty too, a restart loses them: " +
				"Snapshot must write the whole state, and JSON skips unexported fields")
		}
		return err
	}
}

// snapshotPrefix keeps the first snapshotPrefixBytes that are written to it.
type snapshotPrefix []byte

// snapshotPrefixBytes is longer than any empty snapshot.
const snapshotPrefixBytes = 4

func (p *snapshotPrefix) Write(b []byte) (int, error) {
	*p = append(*p, b[:min(len(b), snapshotPrefixBytes-len(*p))]...)
	return len(b), nil
}

func (p *snapshotPrefix) isEmpty() bool {
	return len(*p) == 0 || string(bytes.TrimSuffix(*p, []byte("\n"))) == "{}"
}
