// Package snap stores snapshots of state machines: one immutable bbolt file for each snapshot.
//
// Package node manages a store for you. Use this package directly for tools, or with your own Raft driver.
//
// # Usage
//
//  1. [Open] the directory, and call [Store.RemoveUnfinished] to clean up after a crash.
//  2. To save a snapshot, call [Store.Create], write the state, and call [Writer.Commit].
//  3. To restore one, pick the newest in [Store.List] that is not above the WAL's commit index, and read it with
//     [Store.Load]. After a [*CorruptionError], use an older snapshot or fetch one from a peer.
//  4. To transfer one, pass the bytes and the manifest from [Store.OpenFile] to the other node's [Store.Receive].
//  5. Delete old snapshots with [Store.RemoveBefore].
//
// # The file
//
// A snapshot is a bbolt database with a trailer after its last page, so that the file can be verified on its
// own, from its first byte to its last. All integers are big-endian, and all checksums of chunks and trailers
// are CRC-32C (Castagnoli).
//
//	+--------------------------------------------------------------------------+
//	| bbolt database, whole pages                                              |
//	|   bucket "meta":   "meta"   -> the meta field of the trailer             |
//	|                    "stream" -> bytes u64, chunks u64                     |
//	|   bucket "chunks": number u64 -> crc u32 of data, data (1 to 256 KiB)    |
//	+--------------------------------------------------------------------------+
//	| meta (variable)                                                          |
//	+--------------------------------------------------------------------------+
//	| digest 32 | file size u64 | meta length u32 | crc u32 | magic "CNCTSNP1" |
//	+--------------------------------------------------------------------------+
//
//	meta: format u8 = 1 | group u64 | index u64 | term u64 | time i64 | version u32 |
//	      machine length u8, machine | membership length u16, membership (protobuf)
//
// The digest is the SHA-256 of everything before it: database and meta. The crc covers the meta, the digest, the file
// size and the meta length. Chunks are numbered from 0 without a gap, and all but the last are full. They carry their
// own checksums because the pages are read again after the digest was checked, and a failing disk may return different
// bytes the second time.
//
// bbolt checksums only its meta pages. Therefore [Store.Load] verifies the digest before it opens the database, opens
// it read-only, and turns a panic or a memory fault in bbolt into a [*CorruptionError]. bbolt ignores the trailer,
// because it never reads past its own last page.
//
// # Names
//
// A snapshot is named <group>-<index>-<term>.snap, each number in 16 hexadecimal digits. Unfinished files have
// a suffix after that name:
//
//   - .<number>.tmp: a temporary file, which a local state machine is writing.
//   - .<digest>.part: a partial file, which is being received from another node. The digest identifies the
//     content, so an interrupted transfer can resume at the end of the partial file, even from another node.
//
// # Crash safety
//
// Writing a snapshot, from a state machine or from another node, takes four steps:
//
//  1. The file is written under its temporary or partial name.
//  2. The file is fsynced: all bytes, trailer included, are durable under that name.
//  3. The file is renamed to its final name. This is the commit point.
//  4. The directory is fsynced; only then do [Writer.Commit] and [Store.Receive] return.
//
// A crash before step 3 leaves a temporary file, which [Store.RemoveUnfinished] removes, or a partial file. A power
// failure may corrupt a partial file. Verification at the end of the transfer detects this; the file is then removed,
// and the transfer starts over.
//
// A crash between steps 3 and 4 leaves the complete file under either its old or its final name, so the
// snapshot is absent or complete. Both are safe, because the call has not returned and the caller has not yet
// compacted its log. Step 3 also replaces a snapshot of the same group, index and term atomically.
//
// A failed write or fsync aborts that snapshot and removes its temporary file; the fsync is never retried on the
// same file. A snapshot is removed with one unlink, so after a crash it is intact or gone.
package snap
