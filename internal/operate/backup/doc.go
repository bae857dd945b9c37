// Package backup implements the backup format: a stream that contains a snapshot or a log range for each group of a cluster. It
// does not depend on the server, and buffers only one frame regardless of a group's size.
//
//	file:  magic "CNCTBKUP" │ version u32 = 1 │ frame × n
//	frame: kind u8 │ length u32 │ payload │ crc u32
//
// Integers are big-endian. The crc is the CRC-32C of all bytes of the file before it, except the other checksums: a
// frame that is missing, duplicated or misplaced fails the next check.
//
//	kind   payload
//	1      the [Header], as JSON; the first frame
//	2      a [Group], as JSON; subsequent data frames belong to this group
//	3      data of the group, up to 256 KiB
//	4      empty: a keep-alive while the sender prepares the next data
//	5      an error message; the last frame of an aborted backup
//	6      the SHA-256 of everything before this frame; the last frame of a complete backup
//
// The data of a group is its state, as the apply stage writes it into a snapshot, or the entries of its log after an
// index:
//
//	entry: term uvarint │ length uvarint │ data
//
// A membership change has no data here, because a restored cluster gets its own membership.
//
// From format level 15, the commands store this stream compressed with Zstandard (RFC 8878), so zstd -d restores the bytes
// above. Members always send it uncompressed. Readers recognize both forms by their first bytes.
//
// Fields may be added to the JSON. Readers ignore unknown fields, so a field that readers must understand needs a new
// version. The fields for shards are an exception, because releases up to 0.3 cannot load the catalog of such a backup.
package backup
