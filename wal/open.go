package wal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/vfs"
)

// Open opens or creates the log in a directory, and reads all of it. It returns ErrLocked, ErrMissing, an
// *IdentityError, a *CorruptionError, an error that matches ErrDiskFull, or an error of the file system. The first
// four leave the log on disk unchanged. With Options.Repair it returns a *CorruptionError only if it cannot tell
// which groups the log had.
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

// recover reads the log and makes it ready for appends. Every start takes these steps:
//
//  1. Find the segment files that make up the log (chain.go).
//  2. Read their frames up to the end of the log, or up to a torn write (readsegment.go), and rebuild the
//     groups from them (replay.go).
//  3. Check whether durable data was lost (lostend.go, damage.go). After an ordinary crash none was: a torn
//     write is not damage.
//  4. Resume (resume.go): in place after a clean close, otherwise in a new segment, to which the frames that
//     may not be durable are copied (move.go).
func (l *Log) recover() error {
	super, err := l.super.open(l.o.FS, l.o.Dir, l.o.Repair)
	if err != nil {
		return err
	}
	if super != nil {
		l.metadata, l.hasSuperblock = super.metadata, true
	}
	r := &recovery{log: l, super: super, sequence: 1,
		replay: &replay{log: l, info: make(map[*Group]*groupReplay)}}
	err = r.readLog()
	if err == nil {
		err = r.fenceCorruptGroups()
	}
	if err == nil && l.o.KeepIfEndLost && l.hasLostTail() {
		err = r.openReadOnly()
	} else if err == nil {
		err = r.resume()
	}
	if err != nil {
		return errors.Join(err, r.closeUnusedFiles())
	}
	return nil
}

// recovery is the state of one Open or Inspect. It changes nothing on disk before resume.
type recovery struct {
	log   *Log
	super *superblock
	*dirScan
	replay *replay

	// chain holds the segments that make up the log, oldest first. spares are prepared segments, by ascending
	// id. obsolete are files to remove.
	chain    []*segmentFile
	spares   []*segmentFile
	obsolete []*segmentFile
	// nextID is above every segment id in use.
	nextID uint64

	// sequence is the number that the next frame must have; 0 accepts any.
	sequence uint64
	// In the newest segment, end is where the frames end and durable is how far it is known to have been
	// synced.
	end, durable int64
	// lastFrameCorrupt is set if the last frame was durable and does not verify. The damage may extend past it,
	// over frames of any group.
	lastFrameCorrupt bool
	// headersAfterEnd is set if valid frame headers follow end.
	headersAfterEnd bool
	// skippedToSnapshot is set if a group now begins after a snapshot and no frame on disk records that yet.
	skippedToSnapshot bool
	// concurrentWriter is set if another process may write the log while it is read.
	concurrentWriter bool

	bytesRead, bytesTotal int64
	bytesReported         int64
}

// readLog finds the chain of segments and rebuilds the groups from it.
func (r *recovery) readLog() error {
	var err error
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
	if err := r.buildChain(); err != nil {
		return err
	}
	if err := r.readChain(); err != nil {
		return err
	}
	return r.checkGroupsKnown()
}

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

// checkNewLog checks a directory in which no superblock or segment header gives an identity. That is normal for
// a new log, whose segment files, if any, are all zero because the superblock is written first. Other content
// is refused even with Repair: without the identity the salt of every checksum is lost.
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

// checkGroupsKnown refuses a log that has neither a superblock nor an intact preamble, even with Repair. Only
// those list all groups. A lost group could not be fenced and would start again empty.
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
		if !f.handedOver {
			f.handedOver = true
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

// Lock prevents the log in dir from being opened until the result is closed. It returns [ErrLocked] if the log
// is open. A nil fs means the operating system's.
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
