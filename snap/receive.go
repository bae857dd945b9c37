package snap

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/internal/system/vfs"
)

// Resumer is an optional interface of the body given to [Store.Receive]. It lets the sender skip the bytes that
// the store already has.
type Resumer interface {
	// Resume is called once, before the first Read. have is the number of bytes that are already stored. The result is
	// the file offset at which reading starts: either have, or 0 if the sender cannot seek.
	Resume(have int64) (from int64, err error)
}

// Receive is ReceiveContext with context.Background.
func (s *Store) Receive(m Manifest, body io.Reader) error {
	return s.ReceiveContext(context.Background(), m, body)
}

// ReceiveContext stores a snapshot file sent by another node. body must yield exactly m.Size bytes and then io.EOF. The
// data is written to a partial file, verified against m, fsynced and renamed. On success the snapshot is durable,
// appears in [Store.List], and replaces any snapshot with the same group, index and term.
//
// ReceiveContext returns [ErrMismatch], a [*WriteError] or the error from reading body. If reading fails and body is a
// [Resumer], the partial file is retained, and the next transfer of the same file resumes from there, even from a
// different node. After any other error the file is removed, with the exception described at [Writer.Commit].
//
// If the same file is already being received, ReceiveContext first waits until that transfer ends or ctx is done.
func (s *Store) ReceiveContext(ctx context.Context, m Manifest, body io.Reader) error {
	return (*privateStore)(s).ReceiveChecked(ctx, m, body, nil)
}

// ReceiveChecked is like ReceiveContext. Unless check is nil, it is called with the verified file
// before that becomes a snapshot, so not even a crash lets a restart load a file that it rejects.
func (store *privateStore) ReceiveChecked(ctx context.Context, m Manifest, body io.Reader, check func(*Reader) error) error {
	s := (*Store)(store)
	if _, err := m.AppendBinary(nil); err != nil {
		return err
	}
	// Acquire exclusive use of the partial file for this snapshot.
	p, err := s.claimPartial(ctx, m)
	if err != nil {
		return err
	}
	err = s.receive(filepath.Join(s.dir, p.name), m, body, check)

	// Retain the partial file only if a later transfer can resume it.
	_, interrupted := errors.AsType[*bodyError](err)
	_, resumable := body.(Resumer)
	return errors.Join(err, s.releasePartial(p, interrupted && resumable))
}

// receive writes body to the partial file at path, and turns the file into a snapshot.
func (s *Store) receive(path string, m Manifest, body io.Reader, check func(*Reader) error) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return &WriteError{Op: "create", File: path, Err: err}
	}
	duplicate, err := s.completePartial(f, m, body)
	if e := f.Close(); err == nil && e != nil {
		err = &WriteError{Op: "close", File: path, Err: e}
	}
	if duplicate || err != nil {
		return err
	}
	if check != nil {
		r := &Reader{store: s, entry: &entry{id: m.identity(), pins: 1}, path: path}
		if err = r.open(readTrailer); err == nil {
			err = check(r)
		}
		if err := errors.Join(err, r.Close()); err != nil {
			return err
		}
	}
	// Rename the file, add it to the store and fsync the directory.
	return s.publish(path, &entry{id: m.identity(), manifest: m, isJustReceived: true})
}

// completePartial appends the rest of body to f, and then verifies and fsyncs f. duplicate is true if nothing was
// transferred because the store already has the snapshot, which happens if the response to an earlier transfer was
// lost.
func (s *Store) completePartial(f *os.File, m Manifest, body io.Reader) (duplicate bool, err error) {
	from := int64(0)
	if r, ok := body.(Resumer); ok {
		have, err := resumeOffset(f, m.Size)
		if err != nil {
			return false, err
		}
		duplicate = s.hasIntactCopy(m)
		if duplicate {
			have = m.Size
		}
		if from, err = r.Resume(have); err != nil {
			return false, &bodyError{0, m.Size, err}
		}
		if duplicate && from == m.Size {
			return true, nil
		}
	}
	if _, err := f.Seek(from, io.SeekStart); err != nil {
		return false, &WriteError{Op: "seek", File: f.Name(), Err: err}
	}
	growing := &growingFile{File: f, lengths: make(chan int64, 1)}
	awaitDigest := growing.startHash(m.Size - footerBytes)
	defer func() { // A read in progress would keep the file open, and its space in use after it is removed.
		growing.isCanceled.Store(true)
		_, _ = awaitDigest()
	}()
	var syncing errgroup.Group
	syncing.SetLimit(1)
	err = copyBody(growing, from, m.Size, body, func() { syncing.TryGo(f.Sync) })
	close(growing.lengths)
	if err := syncing.Wait(); err != nil { // takes precedence, because the file must not be resumed
		return false, &WriteError{Op: "sync", File: f.Name(), Err: err}
	}
	if err != nil {
		return false, err
	}
	return false, syncAndVerify(f, m, awaitDigest)
}

// receiveSyncBytes is the interval of the fsyncs during a transfer, which leave little data for the final one.
const receiveSyncBytes = 16 << 20

// idleReadsMax is how many reads in a row may return neither bytes nor an error.
const idleReadsMax = 100

// copyBody copies the byte range [at, size) of the snapshot from body to f. It returns a *bodyError for a failed read
// and a *WriteError for a failed write. It calls startSync after every receiveSyncBytes.
func copyBody(f *growingFile, at, size int64, body io.Reader, startSync func()) error {
	buffer := make([]byte, hashBytes)
	for idle := 0; idle <= idleReadsMax; {
		n, err := body.Read(buffer)
		if n > 0 {
			idle = 0
		} else {
			idle++
		}
		if int64(n) > size-at {
			return fmt.Errorf("%w: received more than the expected %d bytes", ErrMismatch, size)
		}
		if _, err := f.Write(buffer[:n]); err != nil {
			return &WriteError{Op: "write", File: f.Name(), Err: err}
		}
		at += int64(n)
		f.advance(at)
		if at%receiveSyncBytes < int64(n) {
			startSync()
		}
		if err == io.EOF && at < size {
			return fmt.Errorf("%w: received only %d of %d bytes", ErrMismatch, at, size)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return &bodyError{at, size, err}
		}
	}
	return &bodyError{at, size, io.ErrNoProgress}
}

// syncAndVerify fsyncs f while its digest is still being computed, and then verifies it against m.
func syncAndVerify(f *os.File, m Manifest, awaitDigest func() ([32]byte, error)) error {
	if err := vfs.Flush(f.Sync); err != nil {
		return &WriteError{Op: "sync", File: f.Name(), Err: err}
	}
	found, err := verifyWith(f, func(int64) ([32]byte, error) { return awaitDigest() })
	if corruption, ok := errors.AsType[*CorruptionError](err); ok {
		return fmt.Errorf("%w: %s: expected %s, found %s",
			ErrMismatch, corruption.What, corruption.Expected, corruption.Found)
	}
	if err != nil {
		return err
	}
	return checkManifest(m, found)
}

// checkManifest compares two manifests by their encodings, so that no field is left out.
func checkManifest(expected, found Manifest) error {
	want, err := expected.AppendBinary(nil)
	if err != nil {
		return err
	}
	got, err := found.AppendBinary(nil)
	if err != nil {
		return err
	}
	if string(want) != string(got) {
		return fmt.Errorf("%w: received index %d, term %d, digest %x; expected index %d, term %d, "+
			"digest %x", ErrMismatch, found.Index, found.Term, found.Digest,
			expected.Index, expected.Term, expected.Digest)
	}
	return nil
}

// resumeOffset returns the number of bytes already received in f. A file that exceeds the snapshot's size is invalid,
// and is truncated to zero.
func resumeOffset(f *os.File, size int64) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, &WriteError{Op: "stat", File: f.Name(), Err: err}
	}
	if info.Size() <= size {
		return info.Size(), nil
	}
	if err := f.Truncate(0); err != nil {
		return 0, &WriteError{Op: "truncate", File: f.Name(), Err: err}
	}
	return 0, nil
}

// hasIntactCopy reports whether the store has the file that m describes. It verifies the whole file.
func (s *Store) hasIntactCopy(m Manifest) bool {
	for _, known := range s.List(m.Group) {
		if known.Digest != m.Digest || known.Size != m.Size {
			continue
		}
		r, err := s.Load(m.Group, m.Index)
		if err != nil {
			return false
		}
		return r.Close() == nil && r.Meta().Term == m.Term
	}
	return false
}

// bodyError wraps an error that the body returned at offset at of the file.
type bodyError struct {
	at, size int64
	err      error
}

func (e *bodyError) Error() string {
	return fmt.Sprintf("snap: receive failed after %d of %d bytes: %v", e.at, e.size, e.err)
}

func (e *bodyError) Unwrap() error { return e.err }
