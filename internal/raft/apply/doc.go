// Package apply applies committed entries to the state of one replica.
//
// A [Stage] holds the state of a group as of one log index. That is the user's state machine and
// what is replicated with it: the clock, the membership with the addresses of the members, the
// sessions that make commands apply exactly once, and the catalog of groups. The same entries in
// the same order give the same state, answers and snapshot bytes on every replica.
//
// The package has no goroutine, clock or I/O of its own. The node calls a stage from the one
// goroutine that may touch the state machine. The simulation runs the same code.
//
// # The stream of a snapshot
//
//	┌────────┬───────────┬─────────┬────────────────┬────────────────────┬───────────┐
//	│ format │ membership │ catalog │ sessions: head │ session × sessions │ machine   │
//	│ u8 = 1 │ block     │ block   │ block          │ block each         │ its bytes │
//	└────────┴───────────┴─────────┴────────────────┴────────────────────┴───────────┘
//
// A block is a length (u32, little endian) followed by that many bytes. The head of the sessions has
// the id of the next session and the number of sessions (uvarint each). The sessions follow from the
// least to the most recently used. The stream has no checksum: the file that holds it has one.
package apply
