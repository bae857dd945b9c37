package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/connectraft/connect/internal/system/vfs"
)

// Open creates a log in o.Dir, or recovers the existing log by reading all of its segments.
//
// If Open returns [ErrLocked], [ErrMissing], an [*IdentityError] or a [*CorruptionError], the log on disk is unchanged.
// It may also return [ErrDiskFull] or a file system error. With Options.Repair, corruption is an error only if the list
// of groups cannot be recovered.
func Open(o Options) (*Log, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	if err := o.FS.MkdirAll(o.Dir); err != nil {
		return nil, fmt.Errorf("wal: create directory %s: %w", o.Dir, err)
	}
	lock, err := Lock(o.FS, o.Dir)
	if err != nil {
		return nil, err
	}
	l := newLog(o, lock)
	if err := l.recover(); err != nil {
		l.worker.stop()
		return nil, errors.Join(err, l.releaseFiles(), l.super.close(), lock.Close())
	}
	return l, nil
}

// recover reads the log and makes it ready for appends.
//
// A crash may leave an incomplete (torn) write at the end of the log. That write was never acknowledged, so it is
// discarded. Frame headers and the superblock record how far the log was fsynced; an invalid frame before that position
// is reported as corruption instead.
func (l *Log) recover() (err error) {
	// The superblock records a lower bound of the fsynced position, and whether the last shutdown was clean. It is
	// nil for a new log.
	super, err := l.super.open(l.o.FS, l.o.Dir, l.o.Repair)
	if err != nil {
		return err
	}
	if super != nil {
		l.metadata, l.hasSuperblock = super.metadata, true
	}
	r := &recovery{log: l, super: super, sequence: 1,
		replay: &replay{log: l, info: make(map[*Group]*groupReplay)}}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.closeUnusedFiles())
		}
	}()

	// Rebuild each group's hard state and entry index, up to the end of the log or the first torn write.
	if err := r.readLog(); err != nil {
		return cmp.Or(r.readFailure(), err)
	}

	// A crash loses no fsynced data, so these steps normally do nothing.
	if err := r.fenceCorruptGroups(); err != nil {
		return cmp.Or(r.readFailure(), err)
	}
	isFenced := func(g *Group) bool { return g.corruption != nil }
	if err := r.readFailure(); err != nil && slices.ContainsFunc(l.sortedGroups(), isFenced) {
		return err
	}
	if l.o.KeepIfEndLost && l.hasLostTail() {
		return r.openReadOnly()
	}

	// After a crash, seal the last segment and start a new one, which discards any torn write.
	return r.resume()
}

// recovery is the state of one call of Open or Inspect.
//
// Invariants:
//   - Nothing on disk is modified before resume is called.
//   - After readLog, each segment file is in exactly one of chain, spares and obsolete, and durable <= end.
type recovery struct {
	log   *Log
	super *superblock
	*dirScan
	replay *replay

	// chain holds the segments that make up the log, oldest first. spares are preallocated empty segments, ordered by
	// ID. obsolete are files to remove.
	chain    []*segmentFile
	spares   []*segmentFile
	obsolete []*segmentFile
	// nextID is above every segment id in use.
	nextID uint64

	// sequence is the expected sequence number of the next frame, or 0 if it is unknown.
	sequence uint64
	// end is the offset after the last frame of the newest segment. durable is the offset up to which that segment is
	// known to have been fsynced.
	end, durable int64
	// lastFrameCorrupt is set if the last frame was fsynced but fails its checksum. Later frames of any group may then
	// be lost too.
	lastFrameCorrupt bool
	// headersAfterEnd is set if valid frame headers follow end.
	headersAfterEnd bool
	// skippedToSnapshot is set if recovery has compacted a group's log, so far only in memory, to skip corrupt entries.
	skippedToSnapshot bool
	// concurrentWriter is set if another process may write the log while it is read.
	concurrentWriter bool

	bytesRead, bytesTotal int64
	bytesReported         int64
}

// readLog finds the chain of segments and rebuilds the groups from it.
func (r *recovery) readLog() (err error) {
	// Open the segment files and read their headers.
	r.dirScan, err = scanDir(r.log.o.FS, r.log.o.Dir, r.super, os.O_RDWR)
	if err != nil {
		return err
	}
	if err := r.checkIdentity(); err != nil {
		return err
	}
	if err := r.checkNewLog(); err != nil {
		return err
	}
	// Each header links to the previous segment. Follow these links to sort the files into r.chain, r.spares and
	// r.obsolete.
	if err := r.buildChain(); err != nil {
		return err
	}
	if err := r.readChain(); err != nil {
		return err
	}
	return r.checkGroupsKnown()
}

// checkIdentity verifies that an existing log belongs to this node and cluster.
func (r *recovery) checkIdentity() error {
	want := r.log.o.Identity
	if r.identity == (Identity{}) {
		return nil
	}
	if r.identity.ClusterID != want.ClusterID || r.identity.NodeID != want.NodeID {
		return &IdentityError{Dir: r.log.o.Dir, Want: want, Found: r.identity}
	}
	r.log.identity = r.identity
	return nil
}

// readFailure returns the error of a read that has failed, if Options.FailOnReadError is set.
func (r *recovery) readFailure() error {
	if !r.log.o.FailOnReadError || r.dirScan == nil {
		return nil
	}
	for _, f := range r.files {
		if err := f.scan.readError(0, f.scan.size); err != nil {
			return fmt.Errorf("wal: read segment %d: %w", f.id, err)
		}
	}
	return r.log.super.readErr
}

// checkNewLog verifies that a directory without a valid superblock or segment header is really a new log. The
// superblock is written first, so any segment files must contain only zeros. Other content is an error even with
// Options.Repair: checksums are salted with the log's identity, so no frame could be verified.
func (r *recovery) checkNewLog() error {
	if r.identity != (Identity{}) {
		return nil
	}
	for _, f := range r.files {
		zero, err := f.scan.isZero(0, f.scan.size)
		if err != nil {
			return fmt.Errorf("wal: read segment %d: %w", f.id, err)
		}
		if err := f.scan.readError(0, f.scan.size); err != nil { // unreadable bytes read as zeros
			return &CorruptionError{File: segmentName(f.id), Expected: "a segment header or a superblock",
				Found: "a read error: " + err.Error()}
		}
		if !zero {
			return &CorruptionError{File: segmentName(f.id), Expected: "a segment header or a superblock",
				Found: "neither"}
		}
	}
	if r.log.o.Existing {
		return fmt.Errorf("%w: %s", ErrMissing, r.log.o.Dir)
	}
	return nil
}

// checkGroupsKnown returns an error, even with Options.Repair, if the list of groups is lost. Only the superblock and
// the segment preambles contain that list. Without it, a group could lose all its data unnoticed.
func (r *recovery) checkGroupsKnown() error {
	if r.super != nil || r.identity == (Identity{}) || r.replay.afterPreamble != 0 {
		return nil
	}
	region := r.replay.regions[0] // without a superblock, detectLostTail has recorded a region
	return &CorruptionError{File: region.file, Offset: region.offset, Expected: region.expected, Found: region.found}
}

// closeUnusedFiles closes the files that were not handed over to the log.
func (r *recovery) closeUnusedFiles() error {
	if r.dirScan == nil {
		return nil
	}
	var errs []error
	for _, f := range r.files {
		if !f.released {
			f.released = true
			errs = append(errs, f.release())
		}
	}
	return errors.Join(errs...)
}

func newLog(o Options, lock io.Closer) *Log {
	l := &Log{o: o, lock: lock, opened: o.Now(), sequence: 1, cache: cache{limit: o.CacheBytes}}
	l.groups.byID = make(map[uint64]*Group)
	l.worker = newWorker(l)
	return l
}

const lockName = "lock"

// Lock prevents the log in dir from being opened until the returned Closer is closed. It returns [ErrLocked] if the log
// is open. If fs is nil, the OS file system is used.
func Lock(fs vfs.FS, dir string) (io.Closer, error) {
	lock, err := orOS(fs).Lock(filepath.Join(dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%w: %s", ErrLocked, dir)
	}
	if err != nil {
		return nil, fmt.Errorf("wal: lock %s: %w", dir, err)
	}
	return lock, nil
}
