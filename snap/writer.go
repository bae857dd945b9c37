package snap

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"go.etcd.io/bbolt"
)

const (
	chunkBytes    = 256 << 10
	chunkCRCBytes = 4
	// batchChunks is how many chunks one bbolt transaction writes. It bounds the memory of a Writer: the batch
	// and bbolt's pages for it, about 8 MiB together.
	batchChunks = 16
	// pageBytes is fixed so that a file does not depend on the machine that wrote it.
	pageBytes = 4096
	// lockTimeout bounds the wait for bbolt's file lock, which no other process should hold.
	lockTimeout = time.Second
)

var (
	metaBucket   = []byte("meta")
	chunksBucket = []byte("chunks")
	metaKey      = []byte("meta")
	streamKey    = []byte("stream")
)

// Writer writes the stream of a state machine to a new snapshot. It is used by one goroutine at a time; Commit
// may run in another goroutine than Write did.
//
// The caller finishes every Writer with Commit or Abort. The first error also finishes it, and removes its
// file.
type Writer struct {
	store *Store
	meta  Meta
	temp  string
	db    *bbolt.DB // nil until the first batch is full

	chunk         []byte   // the chunk that is being filled; it starts with room for its checksum
	batch         [][]byte // full chunks that are not in the database yet
	spare         [][]byte // reusable memory of chunks that are in the database
	chunks        uint64   // chunks in the database
	bytes         uint64   // length of the stream so far
	err           error    // returned by later calls: the first error, or ErrFinished
	syncEachBatch bool     // see SyncIncrementally
}

// Create starts a snapshot. It does no I/O; the file is created after the first 4 MiB or at Commit. It returns
// [ErrInvalid] for a meta that does not fit into a manifest.
func (s *Store) Create(meta Meta) (*Writer, error) {
	if _, err := meta.appendBinary(nil); err != nil {
		return nil, err
	}
	temp, err := s.tempName(meta.identity())
	if err != nil {
		return nil, err
	}
	return &Writer{store: s, meta: meta, temp: temp, chunk: newChunk()}, nil
}

// Write appends a copy of p to the stream, and writes to the file every 4 MiB. Without SyncIncrementally it waits for
// the disk only once, for a small fsync when the file is created. It returns a [*WriteError], after which the
// Writer is finished.
func (w *Writer) Write(p []byte) (int, error) {
	if w.err != nil {
		return 0, w.err
	}
	n := len(p)
	for len(p) > 0 {
		room := chunkCRCBytes + chunkBytes - len(w.chunk)
		fits := min(room, len(p))
		w.chunk = append(w.chunk, p[:fits]...)
		p = p[fits:]
		if fits == room {
			if err := w.sealChunk(); err != nil {
				return 0, err
			}
		}
	}
	w.bytes += uint64(n)
	return n, nil
}

// Commit ends the stream and returns when the snapshot is durable under its final name and listed;
// a snapshot of the same group, index and term is replaced. It reads the file once to hash it and
// syncs it. On an error there is no file, except that a failed fsync of the directory leaves the
// complete snapshot listed: it may not survive a crash. The Writer is finished either way.
func (w *Writer) Commit() (Manifest, error) {
	if w.err != nil {
		return Manifest{}, w.err
	}
	if len(w.chunk) > chunkCRCBytes {
		w.batch = append(w.batch, w.chunk)
	}
	size, err := w.closeDB()
	if err != nil {
		return Manifest{}, w.fail("write", err)
	}
	m, err := w.writeTrailer(size)
	if err != nil {
		return Manifest{}, w.fail("write", err)
	}
	if err := w.store.publish(w.temp, m); err != nil {
		return Manifest{}, w.fail("rename", err)
	}
	w.cleanUp(ErrFinished)
	return m, nil
}

// Abort drops the snapshot and removes its file. After Commit it does nothing.
func (w *Writer) Abort() error {
	if w.err != nil {
		return nil
	}
	return w.cleanUp(ErrFinished)
}

// pauseMax bounds the pause after each batch with SyncIncrementally.
const pauseMax = 500 * time.Millisecond

// SyncIncrementally makes Write sync each full batch, and then pause four times as long as the batch took, to leave
// disk and processor to the commands. Use it for snapshots that are written while commands run: one large fsync
// at the end would block other fsyncs, including those of the log.
func (w *Writer) SyncIncrementally() { w.syncEachBatch = true }

// newChunk makes a chunk without data; it grows with what is written to it.
func newChunk() []byte { return make([]byte, chunkCRCBytes, 4<<10) }

// sealChunk adds the full chunk to the batch, and flushes the batch if that is full.
func (w *Writer) sealChunk() error {
	w.batch = append(w.batch, w.chunk)
	w.chunk = newChunkFrom(&w.spare)
	if len(w.batch) < batchChunks {
		return nil
	}
	if err := w.flush(); err != nil {
		return w.fail("write", err)
	}
	w.spare = append(w.spare, w.batch...)
	w.batch = w.batch[:0]
	return nil
}

func newChunkFrom(spare *[][]byte) []byte {
	if len(*spare) == 0 {
		return newChunk()
	}
	last := len(*spare) - 1
	chunk := (*spare)[last][:chunkCRCBytes]
	*spare = (*spare)[:last]
	return chunk
}

// flush writes the batch as one transaction.
func (w *Writer) flush() error {
	if w.db == nil {
		if err := w.createDB(); err != nil {
			return err
		}
	}
	var size int64
	began := time.Now()
	err := catchPanic(func() error {
		return w.db.Update(func(tx *bbolt.Tx) error {
			size = tx.Size()
			bucket := tx.Bucket(chunksBucket)
			bucket.FillPercent = 1 // keys only grow: pages are never split again
			for i, chunk := range w.batch {
				binary.BigEndian.PutUint32(chunk, castagnoli(chunk[chunkCRCBytes:]))
				if err := bucket.Put(chunkKey(w.chunks+uint64(i)), chunk); err != nil {
					return err
				}
			}
			return nil
		})
	})
	w.chunks += uint64(len(w.batch))
	if err == nil {
		releasePages(w.db, size)
	}
	if err == nil && w.syncEachBatch {
		err = w.db.Sync()
		time.Sleep(min(pauseMax, 4*time.Since(began)))
	}
	return err
}

func chunkKey(number uint64) []byte { return binary.BigEndian.AppendUint64(nil, number) }

// createDB creates the temporary file with its buckets. bbolt's syncs are off, except for the first four pages
// of a new file; Commit syncs the whole file. It uses the array freelist, which always picks the first pages
// that fit, so the same stream yields the same file. The map freelist picks any.
func (w *Writer) createDB() error {
	return catchPanic(func() error {
		db, err := bbolt.Open(w.temp, 0o600, &bbolt.Options{
			Timeout: lockTimeout, PageSize: pageBytes, NoSync: true, NoGrowSync: true,
			NoFreelistSync: true, FreelistType: bbolt.FreelistArrayType, NoStatistics: true,
		})
		if err != nil {
			return err
		}
		w.db = db
		return db.Update(func(tx *bbolt.Tx) error {
			_, err := tx.CreateBucket(metaBucket)
			if err == nil {
				_, err = tx.CreateBucket(chunksBucket)
			}
			return err
		})
	})
}

// closeDB writes the last batch and the meta bucket, and closes the database. It returns the size of the
// database.
func (w *Writer) closeDB() (size int64, err error) {
	if err := w.flush(); err != nil {
		return 0, err
	}
	meta, err := w.meta.appendBinary(nil)
	if err != nil {
		return 0, err
	}
	stream := binary.BigEndian.AppendUint64(nil, w.bytes)
	stream = binary.BigEndian.AppendUint64(stream, w.chunks)
	err = catchPanic(func() error {
		err := w.db.Update(func(tx *bbolt.Tx) error {
			bucket := tx.Bucket(metaBucket)
			return errors.Join(bucket.Put(metaKey, meta), bucket.Put(streamKey, stream))
		})
		if err != nil {
			return err
		}
		return w.db.View(func(tx *bbolt.Tx) error {
			size = tx.Size()
			return nil
		})
	})
	if err != nil {
		return 0, err
	}
	db := w.db
	w.db = nil
	return size, db.Close()
}

// writeTrailer writes the trailer after the first size bytes and syncs the temporary file: step 2 of the
// package comment.
func (w *Writer) writeTrailer(size int64) (m Manifest, err error) {
	f, err := os.OpenFile(w.temp, os.O_RDWR, 0)
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	meta, err := w.meta.appendBinary(nil)
	if err != nil {
		return m, err
	}
	// Some systems extend the file beyond the pages that are in use.
	if err := f.Truncate(size); err != nil {
		return m, err
	}
	if _, err := f.WriteAt(meta, size); err != nil {
		return m, err
	}
	hashed := size + int64(len(meta))
	digest, err := hashFile(f, hashed)
	if err != nil {
		return m, err
	}
	footer := appendFooter(meta, digest, hashed+footerBytes)[len(meta):]
	if _, err := f.WriteAt(footer, hashed); err != nil {
		return m, err
	}
	if err := f.Sync(); err != nil {
		return m, &WriteError{Op: "sync", File: w.temp, Err: err}
	}
	return readTrailer(f)
}

// fail finishes the Writer with a *WriteError for op, and removes the file.
func (w *Writer) fail(op string, err error) error {
	if _, ok := errors.AsType[*WriteError](err); !ok && !errors.Is(err, ErrClosed) {
		err = &WriteError{Op: op, File: w.temp, Err: err}
	}
	return errors.Join(err, w.cleanUp(err))
}

// cleanUp releases the Writer's memory and removes its temporary file. Later calls return why.
func (w *Writer) cleanUp(why error) error {
	w.err = why
	w.chunk, w.batch, w.spare = nil, nil, nil
	var err error
	if db := w.db; db != nil {
		w.db = nil
		err = catchPanic(db.Close)
	}
	if e := os.Remove(w.temp); e != nil && !errors.Is(e, os.ErrNotExist) {
		err = errors.Join(err, e)
	}
	return err
}

// catchPanic runs call, which uses bbolt, and turns a panic or a fault in mapped memory into an error.
func catchPanic(call func() error) (err error) {
	defer panicOnFault()()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("bbolt: %v", p)
		}
	}()
	return call()
}
