package bolt

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
)

// The tags of a snapshot stream; see the package comment.
const (
	streamFormat = 1

	itemEnd    = 0
	itemBucket = 1
	itemClose  = 2
	itemPair   = 3
)

const (
	bufferBytes = 256 << 10
	// loadBytes bounds how much of a stream is loaded in one transaction, which holds it in memory until the commit.
	loadBytes = 16 << 20
	// pairBytes and bucketBytes are about what bbolt needs in a transaction for each item, beside its key and its value.
	pairBytes   = 192
	bucketBytes = 1024
	// loadFill leaves some room in the pages for the commands that follow.
	loadFill = 0.9
)

// writeState writes all buckets but boltfile.RecordsBucket.
func writeState(tx *bbolt.Tx, w io.Writer) error {
	s := streamWriter{bufio.NewWriterSize(w, bufferBytes)}
	_ = s.WriteByte(streamFormat) // the writer keeps the first error for Flush
	err := tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
		if bytes.Equal(name, boltfile.RecordsBucket) {
			return nil
		}
		return s.bucket(name, b)
	})
	if err != nil {
		return fmt.Errorf("bolt: write snapshot: %w", err)
	}
	_ = s.WriteByte(itemEnd)
	return s.Flush()
}

type streamWriter struct{ *bufio.Writer }

func (s streamWriter) bucket(name []byte, b *bbolt.Bucket) error {
	_ = s.WriteByte(itemBucket)
	_ = s.bytes(name)
	_, _ = s.Write(binary.AppendUvarint(s.AvailableBuffer(), b.Sequence()))
	err := b.ForEach(func(key, value []byte) error {
		if value == nil { // a bucket, or a value of nil that is not committed
			if inner := b.Bucket(key); inner != nil {
				return s.bucket(key, inner)
			}
		}
		_ = s.WriteByte(itemPair)
		_ = s.bytes(key)
		return s.bytes(value) // an error ends the walk early
	})
	if err != nil {
		return err
	}
	return s.WriteByte(itemClose)
}

func (s streamWriter) bytes(b []byte) error {
	_, _ = s.Write(binary.AppendUvarint(s.AvailableBuffer(), uint64(len(b))))
	_, err := s.Write(b)
	return err
}

// Restore replaces the file with the state from a stream. The old file is deleted first, so that a large state does not
// need twice its disk space. That is safe: the new file has no records until the next Commit, and a file without
// records is never used.
func (m *machine) Restore(r io.Reader) error {
	if m.db == nil {
		return errNotOpen
	}
	return m.guard(func() error { return m.restore(r) })
}

func (m *machine) restore(r io.Reader) error {
	if err := m.Close(); err != nil {
		return fmt.Errorf("bolt: restore: %w", err)
	}
	if err := os.Remove(filepath.Join(m.dir, boltfile.BucketsFile)); err != nil {
		return fmt.Errorf("bolt: restore: %w", err)
	}
	if err := m.open(); err != nil {
		return err
	}
	l := loader{machine: m, r: bufio.NewReaderSize(r, bufferBytes)}
	if err := l.load(); err != nil {
		return fmt.Errorf("bolt: restore: %w", err)
	}
	// The program that wrote the stream may not have known all buckets.
	return m.makeBuckets(m.tx)
}

// loader fills an empty state, in several transactions.
type loader struct {
	*machine
	r      *bufio.Reader
	path   [][]byte      // names of the buckets that are open, from the outermost
	bucket *bbolt.Bucket // the innermost, unless path is empty
	size   int           // memory used since the last commit, in bytes
}

var errStream = errors.New("invalid bolt snapshot")

func (l *loader) load() error {
	format, err := l.r.ReadByte()
	if err != nil {
		return err
	}
	if format != streamFormat {
		return fmt.Errorf("%w: expected format %d, found %d", errStream, streamFormat, format)
	}
	for {
		item, err := l.r.ReadByte()
		if err != nil {
			return noEOF(err)
		}
		switch {
		case item == itemEnd && len(l.path) == 0:
			return nil
		case item == itemBucket:
			err = l.enterBucket()
		case item == itemClose && len(l.path) > 0:
			l.path = l.path[:len(l.path)-1]
			l.findBucket()
		case item == itemPair && len(l.path) > 0:
			err = l.pair()
		default:
			err = errStream
		}
		if err == nil && l.size >= loadBytes {
			err = l.commit()
		}
		if err != nil {
			return err
		}
	}
}

// enterBucket creates a bucket inside the innermost open one. The buckets that were passed to Buckets exist already.
func (l *loader) enterBucket() error {
	name, err := l.bytes(bbolt.MaxKeySize)
	if err != nil {
		return err
	}
	sequence, err := binary.ReadUvarint(l.r)
	if err != nil {
		return noEOF(err)
	}
	if len(l.path) == 0 {
		l.bucket, err = l.tx.CreateBucketIfNotExists(name)
	} else {
		l.bucket, err = l.bucket.CreateBucket(name)
	}
	if err != nil {
		return err
	}
	l.size += bucketBytes
	l.path = append(l.path, name)
	l.bucket.FillPercent = loadFill
	return l.bucket.SetSequence(sequence)
}

func (l *loader) pair() error {
	key, err := l.bytes(bbolt.MaxKeySize)
	if err != nil {
		return err
	}
	value, err := l.bytes(bbolt.MaxValueSize)
	if err != nil {
		return err
	}
	l.size += pairBytes
	return l.bucket.Put(key, value)
}

// findBucket looks up the innermost open bucket in the current transaction.
func (l *loader) findBucket() {
	l.bucket = rootBucket(l.tx)
	for _, name := range l.path {
		l.bucket = l.bucket.Bucket(name)
		l.bucket.FillPercent = loadFill
	}
}

func (l *loader) commit() (err error) {
	l.size = 0
	if err = l.tx.Commit(); err == nil {
		l.tx, err = l.db.Begin(true)
	}
	if err == nil {
		l.findBucket()
	}
	return err
}

// trustedBytes is the largest length for which memory is allocated before the bytes have arrived.
const trustedBytes = 1 << 20

func (l *loader) bytes(most uint64) ([]byte, error) {
	n, err := binary.ReadUvarint(l.r)
	if err != nil {
		return nil, noEOF(err)
	}
	if n > most {
		return nil, errStream
	}
	l.size += int(n)
	if n > trustedBytes {
		b, err := io.ReadAll(io.LimitReader(l.r, int64(n)))
		if err == nil && uint64(len(b)) < n {
			err = io.ErrUnexpectedEOF
		}
		return slices.Clip(b), err
	}
	b := make([]byte, n)
	_, err = io.ReadFull(l.r, b)
	return b, noEOF(err)
}

// noEOF turns io.EOF into io.ErrUnexpectedEOF.
func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
