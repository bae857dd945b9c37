package statemachine

import "errors"

// Durable is an optional interface of a [Machine] that keeps its state on disk, in a store of its own: package bolt
// has one for bbolt, and any store with transactions will do. After a restart the node continues from the last commit,
// and applies the log from there. Without it the state is in memory, and the node writes snapshots of it.
//
// Along with its state the machine stores records for Connect: the applied index, the membership, and the client
// sessions. The records are only meaningful together with the state, so both are committed atomically:
//
//   - A commit holds the records and everything that was applied before it; after a crash either all of it is there or
//     none. The node acknowledges commands before they are committed here, because the log has them. It later removes
//     committed commands from the log, so a commit that is lost after Commit has returned cannot be recovered.
//   - All methods are called by one goroutine at a time. The functions that View and Freeze return run concurrently on
//     other goroutines. They keep seeing the state of the previous commit, and must neither wait long for the methods
//     nor block them. Only Restore may wait for these functions to finish, and Close is called after they have
//     finished.
//   - Restore replaces the state and removes all records. The result becomes durable with the next Commit. A crash
//     before that Commit must leave either the old state with its records, or any state without records.
//   - The machine should be a [Freezer], because a large state takes long to write. Freeze is called directly after a Commit,
//     and the function that it returns is called once.
//   - After a panic, or an error from anything but View, only Close is called. Close must not commit.
//
// Test these rules with smtest.CheckDurable.
type Durable interface {
	// Open opens the state in a directory that is the machine's own, and returns the records as of the last commit, in any
	// order. It is the first call. In an empty directory the state is that at the beginning of the log, without records.
	//
	// If the state is unusable, the error must wrap [ErrCorrupt]. The node then moves the directory's content aside,
	// opens the machine again with an empty directory, and rebuilds the state from a snapshot, a peer or the log. Any
	// other error, such as a lock held by another process, makes the start fail.
	Open(dir string) ([]Record, error)
	// Commit durably stores everything that was applied, together with the changed records. Each record replaces the
	// one with the same key, or deletes it if Value is nil. Other records are unchanged. The memory of changed belongs
	// to the caller.
	Commit(changed []Record) error
	// View returns a function that answers one read from the state as of the last commit, as Query does from the
	// current state. The function is called once.
	View() (query func(query []byte) (answer []byte, err error))
	// Close releases the files without committing. Open may be called again, even if the previous Open failed.
	Close() error
}

// Record is a key and a value that a [Durable] machine stores for Connect. Keys are short; a value may be several MiB.
type Record struct{ Key, Value []byte }

// ErrCorrupt is wrapped by the error of [Durable.Open] when the state in the directory is unusable.
var ErrCorrupt = errors.New("statemachine: on-disk state is corrupt")

// DurableOf returns machine as a [Durable], following any Unwrap() Machine methods. It returns nil if the state is in
// memory.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func DurableOf(machine Machine) Durable {
	for {
		if d, ok := machine.(Durable); ok {
			return d
		}
		outer, ok := machine.(interface{ Unwrap() Machine })
		if !ok {
			return nil
		}
		machine = outer.Unwrap()
	}
}
