package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
)

// A segment is a file of fixed size, named by its id. An id is never reused. The file begins with a header of
// one sector, little endian:
//
//	  0  [8]  "connwal\n"
//	  8  u32  format version, 1           12  u32  512, bytes of this header
//	 16  u64  segment id
//	 24  u64  id of the segment before    32  u64  where the frames of that one end
//	 40  u64  file size
//	 48  u64  node id                     56  u64  incarnation
//	 64  u64  sequence of the first frame
//	 72  u64  preamble end
//	 80  u8   bytes of cluster id         81  [63] cluster id
//	144  u64  sequence after the preamble
//	152       zeros
//	508  u32  CRC32C of bytes 0 to 507
//
// The preamble frames follow, up to preamble end: a checkpoint of every group and, after an unclean stop,
// the entries that recovery has copied here. A segment whose preamble is torn is not part of the log.
// Ordinary frames come next. Every write starts at a multiple of 512 and is padded with zeros to one, so a torn
// sector never holds synced data.
const (
	sectorBytes   = 512
	segmentMagic  = "connwal\n"
	formatVersion = 1
	segmentSuffix = datadir.Segment
	tempSuffix    = ".tmp"
)

// FormatVersion is the version of the file format that this package writes. Newer versions cannot be read.
const FormatVersion = formatVersion

// segmentHeader is the first sector of a segment.
type segmentHeader struct {
	id, previous  uint64
	previousEnd   int64
	size          int64
	identity      Identity
	firstSequence uint64
	preambleEnd   int64
	// sequenceAfterPreamble is the sequence of the first ordinary frame. Without it, a preamble that is
	// torn between two frames would look complete.
	sequenceAfterPreamble uint64
}

func (h *segmentHeader) put(b []byte) {
	clear(b[:sectorBytes])
	le := binary.LittleEndian
	copy(b, segmentMagic)
	le.PutUint32(b[8:], formatVersion)
	le.PutUint32(b[12:], sectorBytes)
	for i, v := range [...]uint64{h.id, h.previous, uint64(h.previousEnd), uint64(h.size),
		h.identity.NodeID, h.identity.Incarnation, h.firstSequence, uint64(h.preambleEnd)} {
		le.PutUint64(b[16+8*i:], v)
	}
	b[80] = byte(len(h.identity.ClusterID))
	copy(b[81:], h.identity.ClusterID)
	le.PutUint64(b[144:], h.sequenceAfterPreamble)
	le.PutUint32(b[508:], crc32.Checksum(b[:508], castagnoli))
}

// errNoHeader says that a file does not begin with a segment header.
var errNoHeader = errors.New("no valid segment header")

// decodeSegmentHeader returns errNoHeader if b is not a valid header, and another error for a header of an
// unknown format version.
func decodeSegmentHeader(b []byte) (segmentHeader, error) {
	le := binary.LittleEndian
	if len(b) < sectorBytes || string(b[:8]) != segmentMagic || b[80] > clusterIDBytesMax ||
		crc32.Checksum(b[:508], castagnoli) != le.Uint32(b[508:]) {
		return segmentHeader{}, errNoHeader
	}
	if v := le.Uint32(b[8:]); v != formatVersion {
		return segmentHeader{}, fmt.Errorf("wal: unsupported format version %d (this binary supports version %d)",
			v, formatVersion)
	}
	return segmentHeader{
		id: le.Uint64(b[16:]), previous: le.Uint64(b[24:]), previousEnd: int64(le.Uint64(b[32:])),
		size: int64(le.Uint64(b[40:])),
		identity: Identity{ClusterID: string(b[81 : 81+int(b[80])]), NodeID: le.Uint64(b[48:]),
			Incarnation: le.Uint64(b[56:])},
		firstSequence: le.Uint64(b[64:]), preambleEnd: int64(le.Uint64(b[72:])),
		sequenceAfterPreamble: le.Uint64(b[144:]),
	}, nil
}

func segmentName(id uint64) string { return fmt.Sprintf("%016x%s", id, segmentSuffix) }

// parseSegmentName is the inverse of segmentName.
func parseSegmentName(name string) (uint64, bool) {
	hex, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(hex) != 16 {
		return 0, false
	}
	id, err := strconv.ParseUint(hex, 16, 64)
	return id, err == nil && id != 0 && segmentName(id) == name
}

// segment is an open segment file. Readers hold a reference while they use the file; the log
// holds one until the segment is removed.
type segment struct {
	segmentHeader
	file vfs.File
	salt uint32
	// end is where the frames end. Only the appender writes it.
	end int64
	// live is the encoded size of the live entries in this segment.
	live atomic.Int64
	refs atomic.Int32
}

func (s *segment) acquire() bool {
	for {
		n := s.refs.Load()
		if n == 0 {
			return false
		}
		if s.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (s *segment) release() error {
	if s.refs.Add(-1) == 0 {
		return s.file.Close()
	}
	return nil
}

// openSegment opens a file that exists.
func openSegment(fs vfs.FS, dir string, id uint64, flag int) (*segment, error) {
	f, err := fs.OpenFile(filepath.Join(dir, segmentName(id)), flag)
	if err != nil {
		return nil, fmt.Errorf("wal: open segment %d: %w", id, err)
	}
	s := &segment{segmentHeader: segmentHeader{id: id}, file: f}
	s.refs.Store(1)
	return s, nil
}

// filling says how a new segment gets its zeros.
type filling int

const (
	// fillByWriting writes the zeros. Later syncs are cheaper, because overwriting a block changes no metadata
	// of the file system.
	fillByWriting filling = iota
	// fillByAllocating only allocates the blocks. They read as zeros too, and cost nothing until they are used.
	fillByAllocating
)

// createSegment creates a zero-filled segment of the given size, with a durable name. A crash leaves at most a
// file with tempSuffix, which recovery removes.
//
// For between, which may be nil, see writeZeros.
func createSegment(fs vfs.FS, dir string, id uint64, size int64, how filling, between func() error) (*segment,
	error) {
	name := filepath.Join(dir, segmentName(id))
	temp := name + tempSuffix
	f, err := fs.OpenFile(temp, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, fmt.Errorf("wal: create segment %d: %w", id, err)
	}
	err = errors.Join(fillSegment(f, size, how, between), f.Close())
	if err == nil {
		if err = fs.Rename(temp, name); err == nil {
			err = fs.SyncDir(dir)
		}
	}
	if err != nil {
		err = fmt.Errorf("wal: create segment %d: %w", id, err)
		return nil, errors.Join(err, ignoreMissing(fs.Remove(temp)))
	}
	s, err := openSegment(fs, dir, id, os.O_RDWR)
	if err != nil {
		return nil, err
	}
	s.size = size
	return s, nil
}

// removeFile removes an obsolete file. It does not sync the directory, because it is harmless if a crash brings
// the file back.
func removeFile(fs vfs.FS, dir, name string) error {
	if err := ignoreMissing(fs.Remove(filepath.Join(dir, name))); err != nil {
		return fmt.Errorf("wal: remove %s: %w", name, err)
	}
	return nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

const fillStepBytes = 1 << 20

var fillZeros [fillStepBytes]byte // read-only

func fillSegment(f vfs.File, size int64, how filling, between func() error) error {
	if err := f.Truncate(0); err != nil {
		return err
	}
	if err := f.Preallocate(size); err != nil {
		return err
	}
	if how == fillByAllocating {
		return f.Sync()
	}
	return writeZeros(f, 0, size, between)
}

// writeZeros writes zeros over [from, to) and syncs them.
//
// A non-nil between means that appends run meanwhile. The zeros are then written and synced in steps, so that
// the sync of an append waits for one step at most. between is called after each step, and its error aborts the
// work.
//
// If between is nil, or once it returns errAwaited, an append is waiting for this segment, so the rest is
// synced only once, at the end.
func writeZeros(f vfs.File, from, to int64, between func() error) error {
	for at := from; at < to; at += fillStepBytes {
		if _, err := f.WriteAt(fillZeros[:min(fillStepBytes, to-at)], at); err != nil {
			return err
		}
		if between == nil {
			continue
		}
		if err := f.SyncData(); err != nil {
			return err
		}
		switch err := between(); {
		case errors.Is(err, errAwaited):
			between = nil
		case err != nil:
			return err
		}
	}
	return f.Sync()
}
