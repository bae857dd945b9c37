package snap

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Resumer is an optional interface of the body given to [Store.Receive]. It lets the sender skip the bytes that
// the store already has.
type Resumer interface {
	// Resume is called once, before the first Read, with the length of the file's prefix that the store has. It
	// returns the offset at which the body begins: have, or 0 if the sender cannot skip.
	Resume(have int64) (from int64, err error)
}

// Receive is ReceiveContext with context.Background.
func (s *Store) Receive(m Manifest, body io.Reader) error {
	return s.ReceiveContext(context.Background(), m, body)
}

// ReceiveContext stores a snapshot file that another node sends. body must yield exactly m.Size bytes and then
// io.EOF. The bytes go into a partial file, which is read back and verified against m: size, digest and
// trailer. On return the snapshot is durable and listed, and has replaced any of the same group, index and
// term. It returns [ErrMismatch], a [*WriteError] or body's own error.
//
// If body is a [Resumer] and fails with its own error, the partial file is kept. The next transfer of a file
// with the same digest resumes at its end, from any node. After every other error nothing is left of the
// snapshot (but see [Writer.Commit] for the last fsync).
//
// If the same file is already being received, the call waits until that transfer or ctx is done, and then resumes
// the file.
func (s *Store) ReceiveContext(ctx context.Context, m Manifest, body io.Reader) error {
	if _, err := m.AppendBinary(nil); err != nil {
		return err
	}
	p, err := s.claimPartial(ctx, m)
	if err != nil {
		return err
	}
	err = s.receive(filepath.Join(s.dir, p.name), m, body)
	_, broken := errors.AsType[*bodyError](err)
	_, resumes := body.(Resumer)
	return errors.Join(err, s.releasePartial(p, broken && resumes))
}

// receive completes the partial file at path and publishes it. The store may have the snapshot already, if the
// reply to an earlier transfer was lost.
func (s *Store) receive(path string, m Manifest, body io.Reader) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return &WriteError{Op: "create", File: path, Err: err}
	}
	held, err := s.completePartial(f, m, body)
	if e := f.Close(); err == nil && e != nil {
		err = &WriteError{Op: "close", File: path, Err: e}
	}
	if held || err != nil {
		return err
	}
	return s.publish(path, m)
}

// completePartial appends the rest of body to f, and verifies and syncs f. It reports held if the store already
// has the snapshot and the sender has skipped all of it.
func (s *Store) completePartial(f *os.File, m Manifest, body io.Reader) (held bool, err error) {
	from := int64(0)
	if r, ok := body.(Resumer); ok {
		have, err := resumeOffset(f, m.Size)
		if err != nil {
			return false, err
		}
		if held = s.hasIntactCopy(m); held {
			have = m.Size
		}
		if from, err = r.Resume(have); err != nil {
			return false, &bodyError{0, m.Size, err}
		}
		if held && from == m.Size {
			return true, nil
		}
	}
	if _, err := f.Seek(from, io.SeekStart); err != nil {
		return false, &WriteError{Op: "seek", File: f.Name(), Err: err}
	}
	if err := copyBody(f, from, m.Size, body); err != nil {
		return false, err
	}
	return false, verifyAndSync(f, m)
}

// idleReadsMax is how many reads in a row may return neither bytes nor an error.
const idleReadsMax = 100

// copyBody copies body to f, from offset at up to exactly size. It returns a *bodyError for a failed read and a
// *WriteError for a failed write.
func copyBody(f *os.File, at, size int64, body io.Reader) error {
	buffer := make([]byte, hashBytes)
	for idle := 0; ; {
		n, err := body.Read(buffer)
		if n > 0 || err != nil {
			idle = 0
		} else if idle++; idle > idleReadsMax {
			return &bodyError{at, size, io.ErrNoProgress}
		}
		if int64(n) > size-at {
			return fmt.Errorf("%w: received more than the expected %d bytes", ErrMismatch, size)
		}
		if _, err := f.Write(buffer[:n]); err != nil {
			return &WriteError{Op: "write", File: f.Name(), Err: err}
		}
		at += int64(n)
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
}

// verifyAndSync verifies all of f against m and syncs it.
func verifyAndSync(f *os.File, m Manifest) error {
	found, err := verify(f)
	if damage, ok := errors.AsType[*CorruptionError](err); ok {
		return fmt.Errorf("%w: %s: expected %s, found %s",
			ErrMismatch, damage.What, damage.Expected, damage.Found)
	}
	if err != nil {
		return err
	}
	if err := checkManifest(m, found); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return &WriteError{Op: "sync", File: f.Name(), Err: err}
	}
	return nil
}

// checkManifest compares two manifests by their encodings, so that no field is left out.
func checkManifest(promised, found Manifest) error {
	want, err := promised.AppendBinary(nil)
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
			promised.Index, promised.Term, promised.Digest)
	}
	return nil
}

// resumeOffset returns the size of f. A file that is larger than most cannot be a prefix of the snapshot, and
// is emptied.
func resumeOffset(f *os.File, most int64) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, &WriteError{Op: "stat", File: f.Name(), Err: err}
	}
	if info.Size() <= most {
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
