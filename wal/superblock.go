package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
)

// The superblock records how far the log was durable at some moment, so that recovery notices a lost end. There
// are two files. Each superblock is written to both, one after the other, so one copy survives a torn write or
// later damage. The valid copy with the higher counter wins. In between, unsynced superblocks are written to
// one file only (see superblockrefresh.go). Little endian:
//
//	  0  [8]  "connsup\n"
//	  8  u32  format version, 1 or 2      12  u32  total bytes, a multiple of 8
//	 16  u64  counter
//	 24  u64  node id                     32  u64  incarnation
//	 40  u64  segment                     48  u64  durable offset in it
//	 56  u64  sequence of the next frame
//	 64  u32  flags, 1 = clean            68  u32  groups
//	 72  u8   bytes of cluster id         73  [63] cluster id
//	136  groups, 64 bytes each: id, sequence, term, vote, commit, last index, last term, floor + 1
//	     of its fence or 0
//	     in version 2, u32 bytes of metadata, the metadata, and zeros up to a multiple of 8
//	     then u32 id of the segment that is ready to be used next (0: not known), u32 CRC32C of
//	     everything before
//
// Everything that a superblock describes was durable before it was written. Clean means that nothing was
// written after the durable offset. A log without metadata is written as version 1, which all releases read.
const (
	superblockVersionMetadata = 2

	superblockMagic      = "connsup\n"
	superblockHeadBytes  = 136
	superblockGroupBytes = 64
	superblockBytesMax   = 1 << 30
	// superblockRoom is the initial size of each file. The files grow before a new group needs more.
	superblockRoom  = 2 << 10
	superblockClean = 1
)

var superblockNames = [2]string{datadir.Superblock + "a", datadir.Superblock + "b"}

type superblock struct {
	counter  uint64
	identity Identity
	segment  uint64
	durable  int64
	sequence uint64
	clean    bool
	groups   []superblockGroup
	// next is the id of a prepared segment whose file is durable, or 0.
	next     uint64
	metadata []byte
}

// superblockGroup records how far one group was durable.
type superblockGroup struct {
	id, sequence   uint64
	state          State
	last, lastTerm uint64
	fence          uint64 // Group.encodeFence + 1, or 0 if the group is not fenced
}

// encode returns the bytes of the superblock.
func (s *superblock) encode() []byte {
	le := binary.LittleEndian
	b := make([]byte, superblockHeadBytes, superblockSize(len(s.groups), s.metadata))
	copy(b, superblockMagic)
	le.PutUint32(b[8:], formatVersion)
	for i, v := range [...]uint64{s.counter, s.identity.NodeID, s.identity.Incarnation, s.segment,
		uint64(s.durable), s.sequence} {
		le.PutUint64(b[16+8*i:], v)
	}
	if s.clean {
		le.PutUint32(b[64:], superblockClean)
	}
	le.PutUint32(b[68:], uint32(len(s.groups)))
	b[72] = byte(len(s.identity.ClusterID))
	copy(b[73:], s.identity.ClusterID)
	for _, g := range s.groups {
		for _, v := range [...]uint64{g.id, g.sequence, g.state.Term, g.state.Vote,
			g.state.Commit, g.last, g.lastTerm, g.fence} {
			b = le.AppendUint64(b, v)
		}
	}
	if len(s.metadata) > 0 {
		le.PutUint32(b[8:], superblockVersionMetadata)
		section := make([]byte, metadataSectionBytes(int64(len(s.metadata))))
		le.PutUint32(section, uint32(len(s.metadata)))
		copy(section[4:], s.metadata)
		b = append(b, section...)
	}
	b = le.AppendUint32(b, uint32(s.next))
	le.PutUint32(b[12:], uint32(len(b)+4))
	return le.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// metadataSectionBytes returns the space that metadata of a given length takes in a superblock.
func metadataSectionBytes(length int64) int64 { return (4 + length + 7) &^ 7 }

// superblockSize returns the most bytes that a superblock with so many groups takes.
func superblockSize(groups int, metadata []byte) int64 {
	return superblockHeadBytes + superblockGroupBytes*int64(groups) + metadataSectionBytes(int64(len(metadata))) + 8
}

// decodeSuperblock reports false unless b begins with a valid superblock.
func decodeSuperblock(b []byte) (*superblock, bool) {
	le := binary.LittleEndian
	if len(b) < superblockHeadBytes+8 || string(b[:8]) != superblockMagic || b[72] > clusterIDBytesMax {
		return nil, false
	}
	size, count := int64(le.Uint32(b[12:])), int64(le.Uint32(b[68:]))
	groupsEnd := superblockHeadBytes + count*superblockGroupBytes
	if size > int64(len(b)) || size < groupsEnd+8 || crc32.Checksum(b[:size-4], castagnoli) != le.Uint32(b[size-4:]) {
		return nil, false
	}
	metadata, ok := decodeMetadata(le.Uint32(b[8:]), b[groupsEnd:size-8])
	if !ok {
		return nil, false
	}
	s := &superblock{
		counter: le.Uint64(b[16:]), segment: le.Uint64(b[40:]), durable: int64(le.Uint64(b[48:])),
		identity: Identity{ClusterID: string(b[73 : 73+int(b[72])]), NodeID: le.Uint64(b[24:]),
			Incarnation: le.Uint64(b[32:])},
		sequence: le.Uint64(b[56:]), clean: le.Uint32(b[64:])&superblockClean != 0,
		next: uint64(le.Uint32(b[size-8:])), metadata: metadata,
	}
	for i := range count {
		var v [8]uint64
		for k := range v {
			v[k] = le.Uint64(b[superblockHeadBytes+i*superblockGroupBytes+int64(8*k):])
		}
		s.groups = append(s.groups, superblockGroup{id: v[0], sequence: v[1],
			state: State{Term: v[2], Vote: v[3], Commit: v[4]}, last: v[5], lastTerm: v[6],
			fence: v[7]})
	}
	return s, true
}

// decodeMetadata decodes the section after the groups of a superblock.
func decodeMetadata(version uint32, section []byte) (metadata []byte, ok bool) {
	if version == formatVersion {
		return nil, len(section) == 0
	}
	if version != superblockVersionMetadata || len(section) < 8 {
		return nil, false
	}
	length := int64(binary.LittleEndian.Uint32(section))
	if metadataSectionBytes(length) != int64(len(section)) {
		return nil, false
	}
	return slices.Clone(section[4 : 4+length]), true
}

// checkSuperblockVersion returns an error if b is an intact superblock of another format version.
func checkSuperblockVersion(b []byte) error {
	le := binary.LittleEndian
	if len(b) < superblockHeadBytes+8 || string(b[:8]) != superblockMagic {
		return nil
	}
	size := int64(le.Uint32(b[12:]))
	if size < superblockHeadBytes || size > int64(len(b)) ||
		crc32.Checksum(b[:size-4], castagnoli) != le.Uint32(b[size-4:]) {
		return nil
	}
	if v := le.Uint32(b[8:]); v != formatVersion && v != superblockVersionMetadata {
		return fmt.Errorf("unsupported format version %d (this binary supports up to version %d)", v, superblockVersionMetadata)
	}
	return nil
}

// superblockState holds the two superblock files and the schedule for writing them.
type superblockState struct {
	// io serialises the writes of the appender and the worker; it is held across them.
	io    sync.Mutex
	files [2]vfs.File
	// slot is the file for the next write: the one that does not hold the newest synced superblock.
	// newestCounter is the counter of that superblock.
	slot          int
	newestCounter uint64
	// fileBytes is the size that is allocated in each file.
	fileBytes int64
	// suspect, if not nil, is the reason why open may have missed the newest superblock.
	suspect *lostRegion
	// readErr is set if open has skipped a file that the disk failed to read.
	readErr error

	// Only the appender uses the fields below.

	counter uint64
	// listed are the groups in the newest superblock. unlisted is set if the log has other groups.
	listed   map[uint64]bool
	unlisted bool
	// writtenAt is when the last synced superblock was requested, and sequence the next frame at that time.
	writtenAt time.Time
	sequence  uint64
	// requestedAt is when the last superblock, synced or not, was requested.
	requestedAt time.Time
	// syncNanos and offset are Log.syncNanos and Log.durable at writtenAt.
	syncNanos int64
	offset    int64
	// rotated is set if the log has rotated since writtenAt.
	rotated bool
	// idleTimer is the pending timer of scheduleIdleSuperblock, or nil.
	idleTimer *time.Timer
}

// open opens the files that exist and returns the newest valid superblock, or nil. A crash can only tear the
// file that is being written; any other defect is recorded in suspect. A file that the disk fails to read is
// such a defect with repair, and an error without.
func (st *superblockState) open(fs vfs.FS, dir string, repair bool) (*superblock, error) {
	var newest *superblock
	for i, name := range superblockNames {
		f, err := fs.OpenFile(filepath.Join(dir, name), os.O_RDWR)
		if errors.Is(err, os.ErrNotExist) {
			st.recordSuspect(name, "no file")
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("wal: open superblock: %w", err)
		}
		st.files[i] = f
		s, err := readSuperblock(f)
		if errors.Is(err, errUnreadable) && repair {
			st.recordSuspect(name, err.Error())
			st.readErr = fmt.Errorf("wal: read %s: %w", name, err)
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("wal: read %s: %w", name, err)
		}
		if s != nil && (newest == nil || s.counter > newest.counter) {
			newest, st.slot = s, 1-i
		}
	}
	if newest == nil {
		st.recordSuspect(superblockNames[0], "no valid copy in either file")
		return nil, nil
	}
	st.counter, st.newestCounter = newest.counter, newest.counter
	return newest, nil
}

func (st *superblockState) recordSuspect(name, found string) {
	if st.suspect == nil {
		st.suspect = &lostRegion{file: name, expected: "a superblock", found: found}
	}
}

// create durably creates the missing files, and allocates space in both.
func (st *superblockState) create(fs vfs.FS, dir string) error {
	created := false
	for i, name := range superblockNames {
		if st.files[i] != nil {
			continue
		}
		f, err := fs.OpenFile(filepath.Join(dir, name), os.O_RDWR|os.O_CREATE)
		if err != nil {
			return fmt.Errorf("wal: create superblock: %w", err)
		}
		st.files[i], created = f, true
	}
	if err := st.reserve(superblockRoom); err != nil {
		return err
	}
	// Sync the newest superblock before the other file is written, or a power cut could tear both.
	if err := st.syncNewest(); err != nil {
		return err
	}
	if !created {
		return nil
	}
	if err := fs.SyncDir(dir); err != nil {
		return fmt.Errorf("wal: fsync %s: %w", dir, err)
	}
	return nil
}

// syncNewest syncs the superblock that open has found, if any. A killed process may have left it unsynced.
func (st *superblockState) syncNewest() error {
	if st.newestCounter == 0 {
		return nil
	}
	if err := st.files[1-st.slot].SyncData(); err != nil {
		return fmt.Errorf("wal: fsync %s: %w", superblockNames[1-st.slot], err)
	}
	return nil
}

// reserve makes sure that both files can hold a superblock of the given size.
func (st *superblockState) reserve(bytes int64) error {
	if bytes <= st.fileBytes {
		return nil
	}
	st.io.Lock()
	defer st.io.Unlock()
	room := int64(superblockRoom)
	for room < bytes {
		room *= 2
	}
	for i, f := range st.files {
		size, err := f.Size()
		if err == nil && size < room {
			err = f.Preallocate(room)
		}
		if err != nil {
			return fmt.Errorf("wal: allocate space for %s: %w", superblockNames[i], err)
		}
	}
	st.fileBytes = room
	return nil
}

// reserveSuperblock makes room in the superblock for the new groups among the staged frames, before those are
// written.
func (l *Log) reserveSuperblock() error {
	groups := len(l.super.listed)
	for i := range l.staged {
		if !l.super.listed[l.staged[i].header.group] {
			groups++
		}
	}
	if groups == len(l.super.listed) {
		return nil
	}
	err := l.super.reserve(superblockSize(groups, l.metadata))
	if err != nil {
		return l.allocationError(err)
	}
	return nil
}

// errUnreadable wraps the error of a disk that fails to read a superblock.
var errUnreadable = errors.New("a read error")

// readSuperblock returns nil if the file has no valid one.
func readSuperblock(f vfs.File) (*superblock, error) {
	size, err := f.Size()
	if err != nil || size > superblockBytesMax {
		return nil, err
	}
	b := make([]byte, size)
	if _, err := f.ReadAt(b, 0); err != nil && size > 0 {
		return nil, fmt.Errorf("%w: %w", errUnreadable, err)
	}
	s, ok := decodeSuperblock(b)
	if ok {
		return s, nil
	}
	return nil, checkSuperblockVersion(b)
}

// write writes an encoded superblock over the older file and syncs it. It skips a superblock that is not newer
// than the newest synced one.
func (st *superblockState) write(b []byte) error {
	st.io.Lock()
	defer st.io.Unlock()
	counter := binary.LittleEndian.Uint64(b[16:])
	if counter <= st.newestCounter {
		return nil
	}
	f, name := st.files[st.slot], superblockNames[st.slot]
	if _, err := f.WriteAt(b, 0); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	if err := f.SyncData(); err != nil {
		return fmt.Errorf("fsync %s: %w", name, err)
	}
	st.slot, st.newestCounter = 1-st.slot, counter
	return nil
}

// writeUnsynced writes an encoded superblock over the older file and starts its writeback without waiting. It
// keeps using the same file until write syncs that file, so a power cut can tear only that one.
func (st *superblockState) writeUnsynced(b []byte) error {
	st.io.Lock()
	defer st.io.Unlock()
	if binary.LittleEndian.Uint64(b[16:]) <= st.newestCounter {
		return nil
	}
	f := st.files[st.slot]
	if _, err := f.WriteAt(b, 0); err != nil {
		return fmt.Errorf("write %s: %w", superblockNames[st.slot], err)
	}
	vfs.StartWriting(f)
	return nil
}

// writeBoth writes an encoded superblock to both files. If write has already put it into one file, only the
// other is written.
func (st *superblockState) writeBoth(b []byte) error {
	if err := st.write(b); err != nil {
		return err
	}
	return st.write(withNextCounter(b))
}

// withNextCounter returns a copy of an encoded superblock with its counter incremented.
func withNextCounter(b []byte) []byte {
	le := binary.LittleEndian
	b = slices.Clone(b)
	le.PutUint64(b[16:], le.Uint64(b[16:])+1)
	le.PutUint32(b[len(b)-4:], crc32.Checksum(b[:len(b)-4], castagnoli))
	return b
}

func (st *superblockState) close() error {
	var errs []error
	for i, f := range st.files {
		if f != nil {
			errs = append(errs, f.Close())
			st.files[i] = nil
		}
	}
	return errors.Join(errs...)
}

// nextSuperblock encodes the next synced superblock and restarts the schedule. It uses up two counters, one for
// each file.
func (l *Log) nextSuperblock(clean bool) []byte {
	l.super.counter += 2
	l.super.writtenAt, l.super.sequence, l.super.offset = l.o.Now(), l.sequence, l.durable
	l.super.requestedAt = l.super.writtenAt
	l.super.syncNanos = l.syncNanos.Load()
	return l.encodeSuperblock(l.super.counter, clean)
}

// encodeSuperblock describes the log, all of which must be durable.
func (l *Log) encodeSuperblock(counter uint64, clean bool) []byte {
	s := superblock{counter: counter, identity: l.identity, segment: l.active.id,
		durable: l.durable, sequence: l.sequence, clean: clean, next: l.nextSegment(), metadata: l.metadata}
	groups := l.sortedGroups()
	s.groups = make([]superblockGroup, 0, len(groups))
	l.super.listed, l.super.unlisted = make(map[uint64]bool, len(groups)), false
	for _, g := range groups {
		if g.sequence == 0 {
			continue
		}
		l.super.listed[g.id] = true
		sg := superblockGroup{id: g.id, sequence: g.sequence, state: g.state, last: g.index.last,
			lastTerm: g.termAt(g.index.last)}
		if g.fenced {
			sg.fence = g.encodeFence() + 1
		}
		s.groups = append(s.groups, sg)
	}
	return s.encode()
}

// nextSegment returns the id of the prepared segment that will be activated next, or 0.
func (l *Log) nextSegment() uint64 {
	if l.next != nil {
		return l.next.id
	}
	l.worker.mu.Lock()
	defer l.worker.mu.Unlock()
	if len(l.worker.mu.prepared) == 0 {
		return 0
	}
	return l.worker.mu.prepared[0].id
}

// writeSuperblock writes a superblock to both files in the calling goroutine.
func (l *Log) writeSuperblock(clean bool) error {
	if err := l.super.writeBoth(l.nextSuperblock(clean)); err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	return nil
}
