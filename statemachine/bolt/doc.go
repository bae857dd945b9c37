// Package bolt keeps the state of typed commands on disk, in bbolt. The commands are declared as for a state in memory, with
// a transaction in the place of the state:
//
//	var Reserve = statemachine.Write("reserve", func(tx *bbolt.Tx, m statemachine.Meta, a ReserveArgs) (Hold, error) {
//		held := tx.Bucket([]byte("held"))
//		…
//	})
//
//	func main() { server.Main(server.OnDisk(bolt.Buckets("held"), seats.Reserve, seats.Holder)) }
//
// # What a command may do
//
// The transaction belongs to the machine. A command must not commit it or roll it back, and must not keep it or any
// memory read from it. Many commands share one transaction, so returning an error does not undo a command's writes:
// check first, then write. Keys are iterated in sorted order, which is the same on every node. Bucket names that begin
// with a zero byte are reserved.
//
// Each node commits the transaction at a different moment, and some operations of bbolt depend on that. To keep the nodes equal:
//
//   - Use [Last] and [Descend] instead of Cursor.Last and Cursor.Prev.
//   - To change a bucket while iterating over it, use [Ascend] or [Descend] instead of a cursor or ForEach.
//   - Use [MoveBucket] instead of the methods of that name, and [BucketNames] instead of Tx.ForEach and Tx.Cursor.
//   - Count keys with Bucket.Inspect or a counter, not with Bucket.Stats.
//   - For a key without a value, put an empty value, not nil: Get returns nil for a nil value until the next commit.
//
// docs/services.md classifies every method. connect vet, smtest.Vet and smtest.CheckDurable report the unsafe calls.
//
// A read has a transaction of its own. It may take long: commands are applied meanwhile, and the file grows by the
// pages that they replace.
//
// # The files
//
// The directory has one bbolt file, state.db. Its bucket "\x00connect" holds the records of [statemachine.Durable],
// everything else belongs to the service. A file without records is incomplete, and is never used.
//
// bbolt has checksums only for its meta pages. When bbolt panics on a page, or the disk cannot read one, the machine
// creates a file named doubted, and the next Open checks the whole state before using it.
//
// # The stream of a snapshot
//
//	format u8 = 1 │ item × items │ end u8 = 0
//	begin bucket:  u8 1 │ name │ uvarint sequence
//	end bucket:    u8 2
//	key and value: u8 3 │ key │ value
//
// Names, keys and values are a length (uvarint) followed by that many bytes. They are sorted bytewise, so equal states
// have equal streams, whatever their files look like.
package bolt
