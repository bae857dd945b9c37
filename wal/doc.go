// Package wal is the write-ahead log that all raft groups of a process share.
//
// A [Log] stores its files in one directory. Appending the updates of any number of groups takes one write and normally
// one fsync. Each [Update] is atomic: it survives a crash entirely or not at all. A [Group] reads the log of one raft
// group with the semantics of raft.Storage.
//
// # Usage
//
// Package node manages a log for you. With your own Raft driver:
//
//  1. [Open] the log, and restore each group from [Log.Group].
//  2. Turn each raft.Ready into an [Update], and pass the updates of all groups to one [Log.Append].
//  3. Call [Log.Compact] once a snapshot is durable, and [Log.Close] at shutdown.
//
// [Inspect] and [View] give tools read-only access to a log.
//
// # Files
//
//   - The log is a sequence of preallocated segment files. Appends go to the last (active) segment; the others are
//     sealed.
//   - A segment contains checksummed records, called frames. Each Update is one frame.
//   - A segment starts with a preamble: a header that links to the previous segment, and a checkpoint of each group's
//     hard state and log bounds.
//   - An entry is live until it is compacted or overwritten. Old segments without live entries are recycled or deleted.
//   - The superblock is a small file, stored in two copies, that periodically records how much of the log has been
//     fsynced.
//
// segment.go, frame.go and superblock.go specify the bytes. docs/internals/formats.md explains why each operation is crash-safe.
//
// # Guarantees
//
//   - Once [Log.Append] returns with sync set, the updates survive any crash. The hard state never regresses, and
//     overwritten entries never reappear.
//   - If the process crashes before an append is fsynced, any prefix of its updates may survive. [Open] discards the
//     incomplete rest (a torn write).
//   - After a failed write or fsync, the log rejects all further writes ([ErrPoisoned]). The exception is a full disk:
//     the caller can retry ([ErrDiskFull]).
//
// # Corruption
//
// Corruption is the loss of data that had been fsynced. The log never returns corrupt data or silently truncates it. By
// default, [Open] fails with a [CorruptionError].
//
// With Options.Repair, Open succeeds and marks the affected groups as fenced. A fenced group may be missing entries
// that it acknowledged, so the caller must not let it participate in Raft. [Group.Corruption] reports the missing
// entries, and [Log.Repair] fills a gap in the log with entries from a peer.
//
// Detection has one limit. Recovery can tell that an append was fsynced only if a later frame or superblock says so. If the
// process crashes before writing one, corruption of the last append is indistinguishable from a torn write. An idle log writes a
// superblock within two seconds, usually much sooner.
package wal
