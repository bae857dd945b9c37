package snap

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"
)

// Reader reads the stream that was written to a [Writer]. It is used by one goroutine.
type Reader struct {
	store *Store
	entry *entry
	path  string
	meta  Meta

	db     *bbolt.DB // nil once closed
	tx     *bbolt.Tx
	cursor *bbolt.Cursor

	buffer []byte // memory of the current chunk
	rest   []byte // unread part of the current chunk
	next   uint64 // number of the next chunk
	bytes  uint64 // bytes of the stream in the remaining chunks
	chunks uint64 // chunks of the whole stream
	err    error  // the error, or io.EOF, that ended the stream
}

// Load verifies a snapshot file against its digest and returns a Reader for its data. The caller must close the Reader;
// the file is not removed while it is open.
//
// Load returns [ErrNotFound], a [*CorruptionError] or an OS error. After a CorruptionError, [Store.List] omits the
// snapshot.
func (s *Store) Load(group, index uint64) (*Reader, error) { return s.load(group, index, false) }

// LoadToRestore is like Load, but does not hash a file again that was just received. The caller must read the whole stream, which
// verifies the checksum of each chunk.
func (s *privateStore) LoadToRestore(group, index uint64) (*Reader, error) {
	return (*Store)(s).load(group, index, true)
}

func (s *Store) load(group, index uint64, trustsReceived bool) (*Reader, error) {
	e, err := s.pin(group, index) // prevents removal of the file until Close
	if err != nil {
		return nil, err
	}
	check := verify
	s.mu.Lock()
	if trustsReceived && e.isJustReceived {
		check = readTrailer
	}
	e.isJustReceived = false
	s.mu.Unlock()
	r := &Reader{store: s, entry: e, path: filepath.Join(s.dir, e.id.name())}
	if err := r.open(check); err != nil {
		s.markCorrupt(e, err)
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// open checks the file and passes the same descriptor to bbolt, so that the file cannot be replaced in
// between.
func (r *Reader) open(check func(*os.File) (Manifest, error)) error {
	f, err := r.store.openSnapshot(r.path)
	if err != nil {
		return fmt.Errorf("snap: load: %w", err)
	}
	m, err := check(f)
	if err == nil {
		err = checkIdentity(r.path, m, r.entry.id)
	}
	if err != nil {
		return errors.Join(readErrorToCorruption(r.path, err), f.Close())
	}
	r.meta = m.Meta
	var systemErr error // a failure to map or lock the file, which is not corruption
	err = catchPanic(func() error {
		r.db, systemErr = bbolt.Open(r.path, 0, &bbolt.Options{
			ReadOnly: true, Timeout: lockTimeout, NoStatistics: true,
			OpenFile: func(string, int, os.FileMode) (*os.File, error) { return f, nil },
		})
		if systemErr == nil {
			r.tx, systemErr = r.db.Begin(false)
		}
		if systemErr != nil {
			return nil
		}
		readAhead(r.db, r.tx.Size())
		return r.openBuckets()
	})
	if r.db == nil {
		_ = f.Close() // bbolt closes it on an error but not on a panic; nothing was written
	}
	if systemErr != nil {
		return fmt.Errorf("snap: load %s: %w", r.path, systemErr)
	}
	return r.corruptionError("database", "a valid bbolt database", err)
}

// openBuckets finds the buckets and checks that the meta in the database equals the one in the trailer.
func (r *Reader) openBuckets() error {
	meta, chunks := r.tx.Bucket(metaBucket), r.tx.Bucket(chunksBucket)
	if meta == nil || chunks == nil {
		return errors.New("no buckets")
	}
	want, err := r.meta.appendBinary(nil)
	if err != nil {
		return err
	}
	if !bytes.Equal(meta.Get(metaKey), want) {
		return errors.New("metadata that does not match the trailer")
	}
	stream := meta.Get(streamKey)
	if len(stream) != 16 {
		return fmt.Errorf("a stream length field of %d bytes", len(stream))
	}
	r.bytes = binary.BigEndian.Uint64(stream)
	r.chunks = binary.BigEndian.Uint64(stream[8:])
	r.cursor = chunks.Cursor()
	return nil
}

// Meta describes the state that the snapshot holds.
func (r *Reader) Meta() Meta { return r.meta }

// Read reads the stream. It returns io.EOF only after the last byte of a complete stream, and a
// [*CorruptionError] if the file has changed since it was verified.
func (r *Reader) Read(p []byte) (int, error) {
	if r.err == nil && r.db == nil {
		r.err = os.ErrClosed
	}
	for len(r.rest) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.readChunk()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// readChunk copies the next chunk into r.buffer and verifies it. It verifies the copy because memory-mapped data could
// change after the check.
func (r *Reader) readChunk() error {
	if r.next == r.chunks && r.bytes == 0 {
		return io.EOF
	}
	var key, value []byte
	err := catchPanic(func() error {
		if r.next == 0 {
			key, value = r.cursor.First()
		} else {
			key, value = r.cursor.Next()
		}
		r.buffer = append(r.buffer[:0], value...)
		key = bytes.Clone(key)
		return nil
	})
	what := fmt.Sprintf("chunk %d of %d", r.next, r.chunks)
	if err == nil {
		err = r.checkChunk(key)
	}
	if err != nil {
		err = r.corruptionError(what, "an intact chunk", err)
		r.store.markCorrupt(r.entry, err)
		return err
	}
	r.rest = r.buffer[chunkCRCBytes:]
	r.next++
	if r.next%batchChunks == 0 {
		releasePages(r.db, r.tx.Size())
	}
	r.bytes -= uint64(len(r.rest))
	return nil
}

// checkChunk verifies the key, length and checksum of the chunk in the buffer.
func (r *Reader) checkChunk(key []byte) error {
	if r.next == r.chunks || !bytes.Equal(key, chunkKey(r.next)) {
		return fmt.Errorf("key %x with %d bytes of the stream left", key, r.bytes)
	}
	if want := min(r.bytes, chunkBytes); uint64(len(r.buffer)) != want+chunkCRCBytes || want == 0 {
		return fmt.Errorf("%d bytes, want %d", len(r.buffer), want+chunkCRCBytes)
	}
	sum, want := castagnoli(r.buffer[chunkCRCBytes:]), binary.BigEndian.Uint32(r.buffer)
	if sum != want {
		return fmt.Errorf("checksum %08x, want %08x", sum, want)
	}
	return nil
}

// corruptionError turns an error in the content of the verified file into a CorruptionError.
func (r *Reader) corruptionError(what, expected string, err error) error {
	if err == nil {
		return nil
	}
	return &CorruptionError{File: r.path, Offset: -1, What: what, Expected: expected, Found: err.Error()}
}

// Close releases the file. It is idempotent.
func (r *Reader) Close() error {
	var err error
	if r.tx != nil {
		err = r.tx.Rollback()
		r.tx, r.cursor = nil, nil
	}
	if r.db != nil {
		err = errors.Join(err, catchPanic(r.db.Close))
		r.db = nil
	}
	if e := r.entry; e != nil {
		r.entry = nil
		err = errors.Join(err, r.store.unpin(e))
	}
	return err
}
