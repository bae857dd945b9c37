package wal

import (
	"errors"
	"fmt"
	"os"
	"slices"
)

// Open opens or creates the log in a directory, and reads all of it. It returns ErrLocked, ErrMissing, an
// *IdentityError, a *DamageError, an error that matches ErrDiskFull, or an error of the file system. The first
// four leave the log on disk unchanged. With Options.Repair it returns a *DamageError only if it cannot tell
// which groups the log had.
func Open(o Options) (*Log, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	if err := o.FS.MkdirAll(o.Dir); err != nil {
		return nil, fmt.Errorf("wal: make %s: %w", o.Dir, err)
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

const lockName = "lock"

// recovery is the state of one Open or Inspect. It changes nothing on disk before resume.
type recovery struct {
	log   *Log
	super *superblock
	*survey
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
	// lastFrameDamaged is set if the last frame was durable and does not verify. The damage may extend past it,
	// over frames of any group.
	lastFrameDamaged bool
	// headersAfterEnd is set if valid frame headers follow end.
	headersAfterEnd bool
	// skippedToSnapshot is set if a group now begins after a snapshot and no frame on disk records that yet.
	skippedToSnapshot bool
	// concurrentWriter is set if another process may write the log while it is read.
	concurrentWriter bool

	bytesRead, bytesTotal int64
	bytesReported         int64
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
	r := &recovery{log: l, super: super, sequence: 1,
		replay: &replay{log: l, info: make(map[*Group]*groupReplay)}}
	err = r.readLog()
	if err == nil {
		err = r.assessDamage()
	}
	if err == nil {
		err = r.resume()
	}
	if err != nil {
		return errors.Join(err, r.closeUnusedFiles())
	}
	return nil
}

// closeUnusedFiles closes the files that were not handed over to the log.
func (r *recovery) closeUnusedFiles() error {
	if r.survey == nil {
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

// readLog finds the chain of segments and rebuilds the groups from it.
func (r *recovery) readLog() error {
	var err error
	r.survey, err = surveyDir(r.log.o.FS, r.log.o.Dir, r.super, os.O_RDWR)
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

// readChain replays the segments of the chain in order. The next few segments are prescanned in parallel.
func (r *recovery) readChain() error {
	for _, f := range r.chain {
		r.bytesTotal += f.readEnd()
	}
	defer func() {
		for _, f := range r.chain {
			f.scan.prescanned.wait()
		}
	}()
	var array []byte
	used := make([]*prescan, r.log.prescanCount())
	for i, f := range r.chain {
		if f.scan.prescanned != nil {
			r.addProgress(f.scan.prescanned.wait())
		} else {
			for k, next := range r.chain[i+1 : min(i+1+len(used), len(r.chain))] {
				next.prescan(next.readEnd(), used[k])
				used[k] = next.scan.prescanned
			}
		}
		f.scan.progress, f.scan.array = r.addProgress, array
		r.checkLink(f, i)
		if err := r.readSegment(f, i == len(r.chain)-1); err != nil {
			return fmt.Errorf("wal: read segment %d: %w", f.id, err)
		}
		array = f.scan.array
		f.scan.buf, f.scan.array, f.scan.prescanned = nil, nil, nil
	}
	r.checkEnd()
	if r.log.o.Progress != nil && len(r.chain) > 0 {
		r.log.o.Progress(r.bytesTotal, r.bytesTotal)
	}
	return nil
}

// readEnd returns the offset up to which a segment of the chain is read.
func (f *segmentFile) readEnd() int64 {
	if f.sealedEnd >= 0 {
		return f.sealedEnd
	}
	return f.scan.size
}

func (r *recovery) addProgress(n int) {
	const step = 64 << 20
	r.bytesRead += int64(n)
	if r.log.o.Progress != nil && r.bytesRead-r.bytesReported >= step {
		r.bytesReported = r.bytesRead
		r.log.o.Progress(min(r.bytesRead, r.bytesTotal), r.bytesTotal)
	}
}

// checkLink records a lost region if f, segment i of the chain, has no valid header or if the segment before it
// is missing. It sets the sequence that the first frame of f must have.
func (r *recovery) checkLink(f *segmentFile, i int) {
	if last := r.replay.lastRegion(); last != nil && last.lastLost == 0 && f.hasHeader {
		last.lastLost = max(f.firstSequence, 1) - 1
	}
	if !f.hasHeader {
		r.sequence = 0
		r.replay.addLostRegion(&lostRegion{file: segmentName(f.id), expected: "a segment header",
			found: "other bytes", groupsKnown: true})
		return
	}
	if i > 0 && r.chain[i-1].id != f.previous {
		r.replay.addLostRegion(&lostRegion{file: segmentName(f.previous), expected: "a segment",
			found: "no file", firstLost: r.sequence, lastLost: f.firstSequence - 1})
	}
	r.sequence = f.firstSequence
}

// checkEnd records a lost region if frames are, or may be, missing at the end of the log. A superblock from a
// clean close says exactly which groups lost them. Otherwise any group may have had more.
func (r *recovery) checkEnd() {
	if !r.endsBeforeSuperblock() {
		if region := r.findSignOfLostEnd(); region != nil {
			r.replay.addLostRegion(region)
		}
		return
	}
	region := &lostRegion{file: segmentName(r.super.segment), offset: r.super.durable,
		expected:    fmt.Sprintf("frames up to %d", r.super.sequence-1),
		found:       fmt.Sprintf("frames up to %d", max(r.sequence, 1)-1),
		groupsKnown: r.super.clean, firstLost: r.sequence}
	if n := len(r.chain); n > 0 && r.chain[n-1].id == r.super.segment {
		region.offset = r.end
	} else {
		region.offset, region.found = 0, "no file"
	}
	r.replay.addLostRegion(region)
}

// endsBeforeSuperblock reports whether the superblock names a frame or a segment beyond the end of the log.
// That proves that durable frames are lost.
func (r *recovery) endsBeforeSuperblock() bool {
	if r.super == nil || len(r.super.groups) == 0 {
		return false // nothing was ever acknowledged
	}
	newest := uint64(0)
	if n := len(r.chain); n > 0 {
		newest = r.chain[n-1].id
	}
	return r.super.sequence > max(r.sequence, 1) || r.super.segment > newest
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
			return &DamageError{File: segmentName(f.id), Expected: "a segment header or a superblock",
				Found: "the disk does not read it: " + err.Error()}
		}
		if !zero {
			return &DamageError{File: segmentName(f.id), Expected: "a segment header or a superblock",
				Found: "neither"}
		}
	}
	if r.log.o.Existing {
		return fmt.Errorf("%w: %s", ErrMissing, r.log.o.Dir)
	}
	return nil
}

// checkGroupsKnown refuses a log that has neither a superblock nor an intact activation, even with Repair. Only
// those list all groups. A lost group could not be fenced and would start again empty.
func (r *recovery) checkGroupsKnown() error {
	if r.super != nil || r.identity == (Identity{}) || r.replay.afterActivation != 0 {
		return nil
	}
	region := r.replay.regions[0] // without a superblock, checkEnd has recorded a region
	return &DamageError{File: region.file, Offset: region.offset, Expected: region.expected, Found: region.found}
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

// buildChain finds the newest segment that was activated and follows the headers back from there. Newer files
// become spares or are obsolete. Older files that no header points to were replaced and are obsolete.
func (r *recovery) buildChain() error {
	n := len(r.files)
	touched := false
	for ; n > 0; n-- {
		f := r.files[n-1]
		used, written, err := f.wasActivated(r.super)
		if err != nil {
			return fmt.Errorf("wal: read segment %d: %w", f.id, err)
		}
		if used {
			break
		}
		touched = touched || written
	}
	for _, f := range r.files[n:] {
		if n > 0 && f.hasHeader && f.previous == r.files[n-1].id {
			r.files[n-1].syncedEnd = f.previousEnd
		}
		// A torn activation may have left valid frames in a file, so it cannot be a spare. No newer file may be
		// used before that one is removed.
		if touched || f.scan.size != r.log.o.SegmentBytes || len(r.spares) >= preparedMax {
			r.obsolete = append(r.obsolete, f)
		} else {
			r.spares = append(r.spares, f)
		}
	}
	r.followHeaders(n - 1)
	return nil
}

// followHeaders builds the chain from the newest segment, files[n], back to the oldest.
func (r *recovery) followHeaders(n int) {
	for n >= 0 {
		f := r.files[n]
		r.chain = append(r.chain, f)
		n--
		if !f.hasHeader {
			// The lost header named the previous segment. Assume that it is the previous file.
			continue
		}
		for ; n >= 0 && r.files[n].id > f.previous; n-- {
			r.obsolete = append(r.obsolete, r.files[n])
		}
		if n >= 0 && r.files[n].id == f.previous {
			r.files[n].sealedEnd = f.previousEnd
		}
	}
	slices.Reverse(r.chain)
}
