package wal

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/system/vfs"
)

// segmentFile is a file with the name of a segment, and what recovery knows about it.
type segmentFile struct {
	*segment
	scan scanner
	// released is set if recovery must not close the file: the log owns it, or it is closed already.
	released bool
	// hasHeader is set if the file begins with a valid header for this log and this id. declaredSize is the
	// file size in that header.
	hasHeader    bool
	declaredSize int64
	// syncedEnd is an offset up to which the file was fsynced. It comes from the header of a later segment whose
	// preamble was torn.
	syncedEnd int64
	// sealedEnd is where the frames end according to the header of the next segment, or -1 if that is unknown.
	sealedEnd int64
	// readErr is set if the disk fails to read the preamble, so that it is unknown whether the file was in
	// use.
	readErr error
}

// dirScan lists the files of a log's directory. Only the segment headers have been read.
type dirScan struct {
	// files are the segment files by ascending id.
	files []*segmentFile
	// temps are unfinished segments that a crash has left.
	temps []string
	// identity comes from the superblock, or else from the newest valid segment header. It is zero if there is
	// neither.
	identity Identity
}

// scanDir lists a directory, opens its segments with flag and reads their headers. The caller closes the
// files of the scan, even after an error.
func scanDir(fs vfs.FS, dir string, super *superblock, flag int) (*dirScan, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("wal: list %s: %w", dir, err)
	}
	v := &dirScan{}
	if super != nil {
		v.identity = super.identity
	}
	for _, name := range names {
		if strings.HasSuffix(name, segmentSuffix+tempSuffix) {
			v.temps = append(v.temps, name)
			continue
		}
		id, ok := parseSegmentName(name)
		if !ok {
			continue
		}
		s, err := openSegment(fs, dir, id, flag)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return v, err
		}
		v.files = append(v.files, &segmentFile{segment: s, sealedEnd: -1})
	}
	slices.SortFunc(v.files, func(a, b *segmentFile) int { return cmp.Compare(a.id, b.id) })
	return v, v.readHeaders()
}

// readHeaders decodes the segment headers, newest first, and determines the identity of the log.
func (v *dirScan) readHeaders() error {
	for _, f := range slices.Backward(v.files) {
		size, err := f.file.Size()
		if err != nil {
			return fmt.Errorf("wal: stat segment %d: %w", f.id, err)
		}
		f.scan = scanner{file: f.file, size: size}
		if err := f.scan.read(0, min(sectorBytes, size)); err != nil {
			return fmt.Errorf("wal: read segment %d: %w", f.id, err)
		}
		h, err := decodeSegmentHeader(f.scan.buf)
		if err != nil && !errors.Is(err, errNoHeader) {
			return fmt.Errorf("wal: segment %d: %w", f.id, err)
		}
		if err == nil && h.id == f.id {
			if v.identity == (Identity{}) {
				v.identity = h.identity
			}
			f.hasHeader = h.identity == v.identity
		}
		if f.hasHeader {
			f.segmentHeader, f.declaredSize = h, h.size
		}
		f.segmentHeader.size = size
	}
	for _, f := range v.files {
		f.salt = saltOf(v.identity.Incarnation, f.id)
		f.scan.salt = f.salt
	}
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
		// A torn preamble may have left valid frames in a file, so it cannot be a spare. No newer file may be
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

// wasActivated reports whether a segment file was in use: its preamble is intact, or the superblock or one of
// its frames records that it was durable. If not, written reports whether the file may hold a part of a
// preamble.
func (f *segmentFile) wasActivated(super *superblock) (used, written bool, _ error) {
	if super != nil && super.segment == f.id {
		return true, true, nil
	}
	if f.hasHeader {
		whole, err := f.preambleIntact()
		if whole || err != nil {
			return whole, true, err
		}
	}
	end, found, err := f.scan.highestDurable(0)
	if end == 0 {
		f.readErr = f.scan.readError(0, max(f.preambleEnd, sectorBytes))
	}
	return end > 0, f.hasHeader || found || len(f.scan.readErrors) > 0, err
}

// preambleIntact says whether every frame of the preamble verifies.
func (f *segmentFile) preambleIntact() (bool, error) {
	at, sequence := int64(sectorBytes), f.firstSequence
	for at < f.preambleEnd {
		status, h, _, err := f.scan.readFrame(at)
		if err != nil {
			return false, err
		}
		if status == frameValid && h.sequence == sequence {
			at += h.frameBytes()
			sequence++
			continue
		}
		if sequence != f.sequenceAfterPreamble || alignUp(at, sectorBytes) != f.preambleEnd {
			return false, nil
		}
		return f.scan.isZero(at, f.preambleEnd)
	}
	return at == f.preambleEnd && sequence == f.sequenceAfterPreamble, nil
}
