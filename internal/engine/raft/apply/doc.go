// Package apply applies committed entries to the state of one replica.
//
// A [State] holds the state of a group as of one log index: the user's state machine, the replicated clock, the
// membership with the members' addresses, the client sessions and idempotency keys that deduplicate commands, the group catalog
// and the active service version.
// Applying the same entries in the same order produces the same state, responses and snapshot bytes on every
// replica.
//
// The package has no goroutines, clocks or I/O of its own. The node calls a State from the goroutine that owns the
// state machine. The simulation runs the same code.
//
// # Snapshot format
//
//	┌────────┬────────────┬─────────┬──────────────────────┬────────────────┬───────────────┐
//	│ format │ membership │ catalog │ session table header │ sessions       │ state machine │
//	│ u8 = 1 │ block      │ block   │ block                │ one block each │ raw bytes     │
//	└────────┴────────────┴─────────┴──────────────────────┴────────────────┴───────────────┘
//
// A block is a length (u32, little endian) followed by that many bytes. The session table header holds the next
// session ID and the number of sessions (uvarint each). Sessions are ordered from least to most recently used. The
// stream has no checksum, because the snapshot file provides one.
//
// Format 2 inserts tagged blocks between the sessions and the state machine, and ends them with an empty block. The first
// byte of each is its tag, which may repeat. An unknown tag means that a later release wrote the snapshot. A state that
// needs no tagged block is written in format 1.
package apply
