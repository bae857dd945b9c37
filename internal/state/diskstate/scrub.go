package diskstate

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/statemachine"
)

const (
	// openScrubBytes is how much Open verifies. A small state is thus verified before it serves a read.
	openScrubBytes = 64 << 10
	// scrubAttempts is the number of consecutive read errors that count as corruption. A temporary error may affect all members.
	scrubAttempts = 6
)

// scrub is a pass over all tables. Each step has its own transaction, because a long one would prevent the reuse of pages.
//
// Invariant: found covers the current entries before the position, because writes to them update it too.
type scrub struct {
	// bucket and key are the position at which the next step starts.
	bucket, key string
	found       digests
}

func (p *scrub) hasPassed(bucket string, key []byte) bool {
	if bucket == p.bucket {
		return string(key) < p.key
	}
	return bucket < p.bucket
}

// Scrub verifies about limit further bytes of the file, and returns their number. At the end of the file it compares the digests and
// sets isComplete; the next call starts again. A file without digests gains them at the next commit after that, if the Host allows it.
//
// On Linux it reads from the disk, not from the page cache. After a read error the next call repeats the step.
//
// It may be called from any goroutine, and delays commits while it runs. After statemachine.ErrCorrupt, commands and reads fail too.
func (m *Machine) Scrub(limit int) (size int, isComplete bool, err error) {
	s := m.store.Load()
	if s == nil {
		return 0, false, errNotOpen
	}
	in := &s.integrity
	if !in.isScrubbing.Load() { // the records may be large, so this does not hold the lock
		err := s.inspect(func(v *view) error {
			return in.fromDisk(v, &m.ScrubReads, func() { v.Compare(metadataBuckets...) })
		})
		if err != nil {
			return 0, false, err
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	err = s.inspect(func(v *view) error {
		next := in.scrub
		next.found = maps.Clone(next.found)
		err := in.fromDisk(v, &m.ScrubReads, func() {
			v.CompareMeta()
			size, isComplete = next.advance(v, limit, func(rawWrite) {})
		})
		if err != nil {
			return err
		}
		in.scrub = next
		in.readErrors.Store(0)
		in.isScrubbing.Store(!isComplete)
		if !isComplete {
			return nil
		}
		return in.finishScrub(v)
	})
	return size, isComplete, err
}

// fromDisk is like v.FromDisk, but reports a persistent read error as corruption.
func (in *integrity) fromDisk(v *view, reads *atomic.Int64, access func()) error {
	err := v.FromDisk(reads, access)
	if err != nil && in.readErrors.Add(1) >= scrubAttempts {
		return fmt.Errorf("%w: %w", statemachine.ErrCorrupt, err)
	}
	return err
}

// verifyStart verifies the first entries as reads will see them, through the page cache.
func (s *store) verifyStart() error {
	in := &s.integrity
	in.mu.Lock()
	defer in.mu.Unlock()
	return s.inspect(func(v *view) error {
		var pass scrub
		if _, isComplete := pass.advance(v, openScrubBytes, func(rawWrite) {}); !isComplete {
			return nil
		}
		in.scrub = pass
		return in.finishScrub(v)
	})
}

// verifyFile runs an entire pass in one transaction, for a received or suspect file. It must run under boltfile.Guard.
// A file without a commit is unfinished, not corrupt.
func verifyFile(ctx context.Context, tx *bbolt.Tx) error {
	defer boltfile.ReadAhead(tx)()
	v := newView(tx)
	in := integrity{digests: v.digests}

	for ctx.Err() == nil {
		if _, isComplete := in.scrub.advance(v, stepBytes, func(rawWrite) {}); isComplete {
			return in.finishScrub(v)
		}
	}
	return ctx.Err()
}

// advance verifies about limit bytes of entries together with their pages, and passes each entry to visit.
func (p *scrub) advance(v *view, limit int, visit func(rawWrite)) (size int, isComplete bool) {
	if p.found == nil {
		p.found = digests{}
	}
	for _, name := range v.Names {
		if name < p.bucket || !strings.HasPrefix(name, tablePrefix) {
			continue
		}
		if name > p.bucket {
			p.bucket, p.key = name, ""
		}
		var previous []byte
		raw := v.Cursor([]byte(name))
		for key, stored := range raw.From([]byte(p.key)) {
			verifyEntry(raw, key, stored)
			verifyOrder(previous, key)
			if size >= limit {
				p.key = string(key)
				return size, false
			}
			p.found.add(name, digestOf(stored))
			visit(rawWrite{name, key, stored})
			previous, size = key, size+len(key)+len(stored)
		}
	}
	return size, true
}

// finishScrub verifies the freelist, the root, the records and the digests. It adopts the digests that it found if none were known.
func (in *integrity) finishScrub(v *view) error {
	v.VerifyFreelist()
	found := in.scrub.found
	in.scrub = scrub{}
	if in.digests != nil && !maps.Equal(in.digests, found) {
		panic(errDigestMismatch)
	}
	r, _, err := readCommit(v.tx)
	if r == nil || r.isUnfinished() { // the recorded lengths differ from those of the buckets
		return err
	}
	for _, t := range r.tables {
		if found[string(bucketName(t.id))].count != uint64(t.length) {
			panic("wrong number of entries")
		}
	}
	in.digests = found
	return nil
}
