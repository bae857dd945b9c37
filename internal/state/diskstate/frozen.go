package diskstate

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/boltfile"
)

// frozenStepBytes is how much a snapshot reads in one transaction.
const frozenStepBytes = 1 << 20

// frozen is a commit that a snapshot reads in short transactions. During a long one, bbolt would not reuse the pages that it appends,
// so the file would grow with every write. Instead, commits save the entries that they replace in an undo file.
//
// Invariant: in the unread ranges, the frozen state is the buckets, overlaid with the undo file.
//
// To maintain it, freeze registers the snapshot under integrity.mu, between two write transactions, and each later one calls
// beforeEdits or beforeDrop before it commits. store.close waits for the function that freeze returns, so it blocks forever if
// that is never called.
type frozen struct {
	store *store

	// mu guards the following fields. It is not held while the snapshot waits for its writer.
	mu sync.Mutex
	// unread maps each bucket to the sort key at which its next step starts. It omits completed buckets.
	unread map[string]string
	undo   undoFile
	// pinned is the transaction for all further steps, or nil; see pin.
	pinned *view
}

// freeze returns a function that writes the last commit. It must be called once.
func (s *store) freeze() func(io.Writer) error {
	s.integrity.mu.Lock()
	defer s.integrity.mu.Unlock()
	first, err := s.begin(false)
	if err != nil {
		return func(io.Writer) error { return err }
	}
	f := &frozen{store: s, unread: map[string]string{}}
	for _, name := range first.Names {
		f.unread[name] = backing.Start
	}
	s.frozen = append(slices.DeleteFunc(s.frozen, (*frozen).isReleased), f)
	s.snapshots.Add(1)
	return func(w io.Writer) error {
		defer s.snapshots.Done()
		defer f.release()
		defer first.end()
		return f.write(first, w)
	}
}

func (f *frozen) write(first *view, w io.Writer) error {
	r, _, err := readCommit(first.tx)
	switch {
	case err != nil:
		return err
	case r == nil:
		return errors.New("the file has no commit")
	case r.isUnfinished(): // the disk has no space for an undo file
		f.release()
		return r.write(first.tx, w, nil)
	}
	r.suffix = bytes.Clone(r.suffix)
	for i := range r.tables {
		r.tables[i].prefix = bytes.Clone(r.tables[i].prefix)
	}
	first.end()
	var buffer bytes.Buffer
	return r.writeTables(w, nil, func(w io.Writer, t tableRef) (count int, err error) {
		var found digest
		for more := true; more; {
			if more, err = f.step(bucketName(t.id), &buffer, &found); err != nil {
				return 0, err
			}
			if _, err := buffer.WriteTo(w); err != nil {
				return 0, err
			}
		}
		first.digests.verify(bucketName(t.id), found)
		return int(found.count), nil
	})
}

// step adds the next entries of a bucket to out and to found.
func (f *frozen) step(bucket []byte, out *bytes.Buffer, found *digest) (more bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	bound, isUnread := f.unread[string(bucket)]
	if !isUnread {
		return false, nil
	}
	v := f.pinned
	if v == nil {
		if v, err = f.store.begin(false); err != nil {
			return false, err
		}
		defer v.end()
	}
	defer boltfile.ReadAhead(v.tx)()
	err = f.undo.read(bucket, func(raw *boltfile.Cursor) {
		current, saved := seek(v.Cursor(bucket), bound, false), seek(raw, bound, false)
		for size := 0; size < frozenStepBytes; {
			e := takeFirst(&saved, &current)
			if more = e.Key != ""; !more {
				delete(f.unread, string(bucket))
				return
			}
			if len(e.Encoded) > 0 {
				out.Write(e.Encoded)
				*found = found.plus(e.digest)
			}
			bound, size = e.Key, size+len(e.Key)+len(e.Encoded)
		}
		f.unread[string(bucket)] = backing.Successor(bound)
	})
	return more, err
}

// takeFirst consumes the first key of two ascending cursors. If both have it, it returns the entry of overlay.
func takeFirst(overlay, base *cursor) storedEntry {
	e := base.entry
	if overlay.isValid() && (!base.isValid() || overlay.entry.Key <= e.Key) {
		e = overlay.entry
		overlay.next()
	}
	if base.entry.Key == e.Key {
		base.next()
	}
	return e
}

// beforeEdits saves the unread entries that a transaction is about to replace.
func (f *frozen) beforeEdits(before *view, edits []edit) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pinned != nil || f.unread == nil {
		return nil
	}
	edits = slices.DeleteFunc(slices.Clone(edits), func(e edit) bool {
		bound, isUnread := f.unread[string(bucketName(e.table.id))]
		return !isUnread || e.key < bound
	})
	if err := f.undo.save(f.store, before, edits); err != nil {
		return f.pin()
	}
	return nil
}

// beforeDrop keeps an unread bucket available that a transaction is about to delete.
func (f *frozen) beforeDrop(bucket []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, isUnread := f.unread[string(bucket)]; isUnread && f.pinned == nil {
		return f.pin()
	}
	return nil
}

// pin falls back to one long transaction, if the undo file cannot take a change. The file may then grow.
func (f *frozen) pin() (err error) {
	f.pinned, err = f.store.begin(false)
	return err
}

func (f *frozen) release() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pinned != nil {
		f.pinned.end()
	}
	f.undo.close()
	f.unread, f.pinned = nil, nil
}

func (f *frozen) isReleased() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.unread == nil
}
