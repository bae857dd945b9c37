// Package backup has the format of backups: one stream with the state, or a part of the log, of each group of a
// cluster. It knows nothing of servers, and needs memory for one frame, however large a group is.
//
//	file:  magic "CNCTBKUP" │ version u32 = 1 │ frame × n
//	frame: kind u8 │ length u32 │ payload │ crc u32
//
// Integers are big-endian. The crc is the CRC-32C of all bytes of the file before it, except the other checksums: a
// frame that is missing, duplicated or misplaced fails the next check.
//
//	kind   payload
//	1      the [Header], as JSON; the first frame
//	2      a [Group], as JSON; what follows up to the next one belongs to it
//	3      data of the group, up to 256 KiB
//	4      nothing: a keep-alive while the sender prepares the next data
//	5      why the sender gave up, as text; the last frame of a backup that is not whole
//	6      the SHA-256 of everything before this frame; the last frame of a whole backup
//
// The data of a group is its state, as the apply stage writes it into a snapshot, or the entries of its log after an
// index:
//
//	entry: term uvarint │ length uvarint │ data
//
// A membership change has no data here, because a restored cluster gets its own membership.
//
// JSON may get further fields. Readers ignore unknown fields, so a field that readers must understand needs a new
// version. The fields for shards are an exception, because releases up to 0.3 cannot load the catalog of such a backup.
package backup
