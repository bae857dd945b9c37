// Package wal is the write-ahead log that all raft groups of a process share.
//
// One [Log] owns one directory. An append for any number of groups is one write and, as a rule, one fsync. One
// [Update] of a group (entries, hard state, the mark of a snapshot) is one frame on disk, so it survives a
// crash entirely or not at all. A [Group] reads the log of one raft group with the semantics of raft.Storage.
//
// # Usage
//
// Package node manages a log for you. With your own Raft driver:
//
//  1. [Open] the log, and restore each group from [Log.Group].
//  2. Turn each raft.Ready into an [Update], and pass the updates of all groups to one [Log.Append].
//  3. Call [Log.Compact] once a snapshot is durable, and [Log.Close] at shutdown.
//
// Tools read a log without changing it through [Inspect] and [View].
//
// # Guarantees
//
// What the log promises:
//
//   - Updates for which a synced [Log.Append] has returned survive any crash. Term, vote and commit never go
//     back, and a suffix that an append has discarded never comes back.
//   - Corrupt data that was acknowledged is never silently truncated or returned. It is reported as a
//     [CorruptionError]: by [Open] or, with Options.Repair, by [Group.Corruption] of the affected groups.
//   - After a failed write or fsync the log accepts no more writes ([ErrPoisoned]). A full disk is temporary
//     ([ErrDiskFull]).
//
// What it does not promise:
//
//   - If the last append before a crash was not synced, or its fsync had not returned, any prefix of its updates
//     may survive.
//   - If a log was not closed and corruption hits only its newest bytes, which no later frame and no superblock
//     confirms, the corruption looks like a torn write. An idle log is confirmed within two seconds, usually much
//     sooner.
//
// # Terms
//
//   - A segment is one file of the log. It begins with its preamble: a header and a checkpoint frame for each
//     group. The chain is the list of segments that make up the log; the last one is active, the others are
//     sealed.
//   - The superblock is a small file that records how far the log was durable.
//   - A write is torn if a crash interrupted it before it was durable. Recovery drops it. Corruption is the loss of
//     bytes that were durable.
//   - A group is fenced while it lacks entries that it may have acknowledged. Its floor is the highest index
//     that it is known to have held.
//   - An entry is live until its group compacts or overwrites it.
//
// # Where to start reading
//
// A write: append.go, stage.go, publish.go; rotate.go when the segment is full. A start: open.go, which lists
// the further steps. The byte format and the crash-safety argument for every operation are in
// docs/internals/wal-format.md.
package wal
