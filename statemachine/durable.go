package statemachine

import "github.com/connectraft/connect/internal/engine/contract"

// Durable is an optional interface for a [Machine] that stores its state on disk. Package bolt implements it with
// bbolt, and another store can be used if it does not limit the size of a transaction. Below, "commit" means a commit
// of that store, not a Raft commit.
//
// After a restart, the node replays the log from the last commit. A machine that is not Durable is rebuilt from a
// snapshot and the log.
//
// Along with its state the machine stores records for Connect: the applied index, the membership, and the client
// sessions. The records are only meaningful together with the state, so both are committed atomically:
//
//   - A commit atomically stores the records and the effects of all commands applied so far. The node acknowledges
//     commands before Commit, because they are already durable in the Raft log. After Commit returns, the node may
//     compact the log, so the store must not lose the commit.
//   - All methods are called by one goroutine at a time. The functions that View and Freeze return run concurrently on
//     other goroutines. Such a function must see the state of the last commit before its creation. It must not block
//     Apply, Query or Commit, and may wait for them only briefly. Restore may wait until the function has returned. Close
//     is called only after all such functions have returned.
//   - Restore replaces the state and removes all records. The result becomes durable with the next Commit. A crash
//     before that Commit must leave either the old state with its records, or any state without records.
//   - The machine should be a [Freezer], because a large state takes a long time to write. Freeze is called directly
//     after a Commit, and the function that it returns is called once.
//   - After a panic, or an error from anything but View, only Close is called. Close must not commit.
//
// Test these rules with smtest.CheckDurable.
type Durable interface {
	// Open opens the state in dir and returns the records of the last commit, in any order. The machine has exclusive use
	// of dir. Open is called before any other method. If dir is empty, Open creates the initial state and returns no
	// records.
	//
	// If the state is unusable, the error must wrap [ErrCorrupt]. The node then moves the directory's content aside, opens
	// the machine again with an empty directory, and rebuilds the state from a snapshot, a peer or the log. Any other
	// error, such as a lock held by another process, aborts startup.
	Open(dir string) ([]Record, error)
	// Commit durably stores everything that was applied, together with the changed records. Each record replaces the
	// one with the same key, or deletes it if Value is nil. Other records are unchanged. The memory of changed belongs
	// to the caller.
	Commit(changed []Record) error
	// View returns a function that works like Query, but reads the state as of the last commit. The function is called
	// once.
	View() (query func(query []byte) (answer []byte, err error))
	// Close releases the files without committing. Open may be called again, even if the previous Open failed.
	Close() error
}

// Record is a key and a value that a [Durable] machine stores for Connect. Keys are short; a value may be several MiB.
type Record = struct{ Key, Value []byte }

// ErrCorrupt means that the on-disk state is unusable. [Durable.Open] returns an error that wraps it.
var ErrCorrupt = contract.ErrCorrupt
