// Package statestore manages the directories of on-disk states: it opens, commits, replaces, receives, compacts and scrubs them.
// Package drive decides when a state is committed or rebuilt, package diskstate defines the file of on-disk Maps, and package node
// sends that file to peers. The simulator replaces this package with internal/engine/sim/durable.go, so it does not test this code.
//
//   - A [Manager], one per node, has the memory budget of background commits, and the compaction and scrub loops.
//   - A [Store], one per group with an on-disk state, has the group's state directory.
//   - [Maps] extends the Store of a machine that keeps its Maps on disk. It has the received files, and the group's compaction and
//     scrub schedules.
//
// # Invariants
//
//   - An existing state is fsynced before it is opened, because the node then deletes the log and the snapshots that precede it.
//   - [Store.Replace] renames a state that may have a commit, instead of deleting it. That state may be the last copy, so the Store
//     keeps it until its replacement is committed.
//   - A group never starts from a state whose cluster file names another cluster. That file is written only after a commit. If it
//     is missing, is corrupted or predates a recovery, the state is trusted as cluster.go describes.
//   - A received file replaces the state only after the log has been reset to its index. From then on it is the group's state,
//     whatever the state directory contains, and [Maps.Open] finishes an interrupted installation; see receive.go.
//   - The state machine's Close is called at most once for each call of its Open, including one that failed.
//   - A node compacts one file at a time, under a lease from the group's leader.
//
// # Concurrency
//
// A Store has no lock. The goroutine that starts the group owns it first, then the apply stage. It is closed from elsewhere only
// while the apply stage does not use it. Compaction, the scrub and transfers run on other goroutines, and never replace the state
// themselves: the apply stage installs a compacted copy, and the Store's owner installs a received file.
package statestore
