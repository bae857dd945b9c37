// Package diskstate keeps the Maps of a typed service in bbolt. It implements [state] storage = "disk".
//
// The machine of package statemachine still owns the state and runs the commands. [Machine] wraps it, owns the file, and gives each Map
// field a table (see package backing). A table holds its uncommitted changes in memory, over a read transaction. All other fields stay
// in memory, and are encoded at each commit. Commits usually run concurrently with commands (background.go), as do snapshots (frozen.go).
//
// Invariant: after every command, each element of a Map is a separate copy, decoded as from a snapshot, wherever commits and crashes fall.
// Snapshots have the format of an in-memory state, so one cluster can mix both kinds of node.
//
// # File format
//
// The directory has one bbolt file, maps.db, with these buckets:
//
//	"\x00connect"   the records of statemachine.Durable, as in package bolt
//	"root"          the key "root"; a file without it is incomplete, and is never used
//	"map" u64       the entries of the table with that ID; may be absent if the table is empty, and is ignored if the root omits it
//	"journal"       one value, in chunks whose keys are their u64 offsets; see journal.go
//	"deleted"       by the name of a table's bucket, a u8 with the marks of its deleted entries; see marks.go
//	"digests"       the key "digests", which every transaction rewrites; absent in a file of release 0.5
//
// Every value outside the records starts with a u32, the CRC-32C of its bbolt key and the rest of the value. In a file with
// digests, the checksum of each new entry is XORed with saltOf its bucket, and that of a marked entry with the salt of its mark.
// The rest is:
//
//	root:    u8 format │ uvarint sum of the records' CRCs │ uvarint count │ table × count │ bytes suffix
//	table:   bytes prefix │ bytes position │ uvarint ID │ uvarint number of entries
//	entry:   bytes overflow │ key and element, as in a snapshot
//	journal: for each change: uvarint table ID │ bytes sort key │ bytes key and element, which are empty for a delete
//	digests: uvarint transaction ID │ uvarint boundsSum │ for each nonempty table: bytes bucket │ uvarint count │ uvarint sum
//
// The format is 1, plus 1 while the file has a journal, plus 2 once it has digests.
//
// Fixed-size integers are big endian, and "bytes" is a uvarint length followed by that many bytes. position is a
// value.MapField.Position. A snapshot consists of each table's prefix, map header and entries, followed by the suffix, so it can be
// written without the service's types.
//
// The bbolt key of an entry is its backing.SortKey. If that exceeds 16 KiB, the remainder is stored as overflow, and is replaced by
// its SHA-256 in the bbolt key.
//
// # Corruption
//
// A checksum mismatch or a panic in bbolt stops the replica and marks the file. The next Open verifies the entire file, and returns
// statemachine.ErrCorrupt, so that the node rebuilds the state.
//
// Reads and writes verify the structure of the pages on their path (see boltfile.Pages), and the checksums of their entries. A miss and
// the start of a scan verify both neighbors, and scans verify the order of the keys.
//
// That does not detect an earlier version of a page, which a lost write leaves in place. So each write updates a digest of its table,
// which snapshots and [Machine.Scrub] verify. The transaction ID shows that the digests themselves are current.
package diskstate
