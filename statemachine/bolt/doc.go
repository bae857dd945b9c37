// Package bolt stores the state of a typed service on disk, in bbolt. Commands are declared in the same way as for an
// in-memory state, but receive a bbolt transaction as their state:
//
//	var Reserve = statemachine.Write("reserve", func(tx *bbolt.Tx, m statemachine.Meta, a ReserveArgs) (Hold, error) {
//		held := tx.Bucket([]byte("held"))
//		…
//	})
//
//	func main() { server.Main(server.OnDisk(bolt.Buckets("held"), seats.Reserve, seats.Holder)) }
//
// # Rules for commands
//
// The transaction belongs to the machine. A command must not commit it or roll it back, and must not retain the
// transaction or any memory read from it. Many commands share one transaction, so returning an error does not undo a
// command's writes: check first, then write. Keys are iterated in sorted order, which is the same on every node. Bucket
// names that begin with a zero byte are reserved.
//
// Nodes commit the transaction at different times, and the results of some bbolt operations depend on when the last
// commit happened. To prevent replicas from diverging:
//
//   - Use [Last] and [Descend] instead of Cursor.Last and Cursor.Prev.
//   - To change a bucket while iterating over it, use [Ascend] or [Descend] instead of a cursor or ForEach.
//   - Use [MoveBucket] instead of Tx.MoveBucket and Bucket.MoveBucket, and [BucketNames] instead of Tx.ForEach and
//     Tx.Cursor.
//   - Count keys with Bucket.Inspect or a counter, not with Bucket.Stats.
//   - For a key without a value, put an empty value, not nil: Get returns nil for a nil value until the next commit.
//
// The connect vet command, smtest.Vet and smtest.CheckDurable report unsafe calls. They can miss values that are nil only
// at run time, changes to slices that bbolt holds, stale buckets or cursors, and writes in a read.
//
// A slow read runs in its own read-only transaction and does not block writes. The file may grow in the meantime,
// because bbolt cannot reuse pages that the read still references.
//
// # Methods of bbolt
//
// This list has every method and field of a transaction, a bucket and a cursor:
//
//   - Safe: Tx.Bucket, Tx.CreateBucket, Tx.CreateBucketIfNotExists, Tx.WriteFlag, Bucket.Bucket, Bucket.CreateBucket,
//     Bucket.CreateBucketIfNotExists, Bucket.Get, Bucket.Delete, Bucket.Sequence, Bucket.InSequence, Bucket.SetSequence,
//     Bucket.NextSequence, Bucket.Inspect, Bucket.Tx, Bucket.Cursor, Bucket.FillPercent, Bucket.InBucket, Cursor.Bucket,
//     Cursor.First, Cursor.Seek.
//   - Safe unless the value is nil: Bucket.Put.
//   - Safe unless the bucket changes meanwhile: Bucket.ForEach, Bucket.ForEachBucket, Cursor.Next.
//   - Safe on the key just returned, if First or Seek follows: Cursor.Delete.
//   - Safe unless the name is empty: Tx.DeleteBucket, Bucket.DeleteBucket.
//   - Unsafe, because they hang or stop early on emptied pages: Cursor.Last, Cursor.Prev.
//   - Unsafe, because they lose or miss uncommitted changes: Tx.MoveBucket, Tx.Check, Tx.Copy, Tx.CopyFile, Tx.WriteTo,
//     Bucket.MoveBucket, Bucket.Stats.
//   - Unsafe, because they expose Connect's records: Tx.ForEach, Tx.Cursor, Tx.Inspect.
//   - Unsafe outside logging and Volatile reads, because they describe the local file: Tx.ID, Tx.Size, Tx.Stats, Tx.Page,
//     Bucket.Root, Bucket.RootPage, Bucket.InlinePage, Bucket.String.
//   - Unsafe, because they vary between reads: Tx.Writable, Bucket.Writable.
//   - Unsafe, because a commit may lose the change: Bucket.SetInSequence, Bucket.IncSequence, Bucket.SetRootPage.
//   - Unsafe, because the node owns the transaction: Tx.Commit, Tx.Rollback, Tx.OnCommit, Tx.DB.
//
// # Files
//
// The directory has one bbolt file, state.db. Its bucket "\x00connect" holds the records of [statemachine.Durable]; all
// other buckets belong to the service. A file without records is incomplete, and is never used.
//
// bbolt has checksums only for its meta pages. If bbolt panics on a corrupt page or a disk read fails, the machine
// creates a marker file named "doubted". The next Open then verifies the whole database before using it.
//
// # Snapshot format
//
//	format u8 = 1 │ item × items │ end u8 = 0
//	begin bucket:  u8 1 │ name │ uvarint sequence
//	end bucket:    u8 2
//	key and value: u8 3 │ key │ value
//
// Names, keys and values are a length (uvarint) followed by that many bytes. They are sorted bytewise, so equal states
// produce identical snapshots, regardless of their page layout.
package bolt
