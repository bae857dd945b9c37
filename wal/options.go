package wal

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/connectraft/connect/internal/vfs"
)

// Identity names the owner of a log. It is stored in every segment and superblock.
type Identity struct {
	// ClusterID has 1 to 63 bytes.
	ClusterID string
	// NodeID is the raft id of the node.
	NodeID uint64
	// Incarnation is drawn at random when the log is created and never changes; a node whose disk
	// was wiped comes back with another one.
	Incarnation uint64
}

// Options configures Open. Dir and Identity are required.
type Options struct {
	// FS is the file system. Nil means that of the operating system; only Connect's own tests use another.
	FS vfs.FS
	// Dir is the directory of the log. Open creates it if necessary.
	Dir string
	// Identity of the log. A new log takes Incarnation from here, or draws it from Rand if it is
	// 0. An existing one must have the same ClusterID and NodeID, else Open returns an
	// *IdentityError; Incarnation is then ignored.
	Identity Identity
	// Metadata is the initial [Log.Metadata] of a new log. It is ignored for an existing one.
	Metadata []byte
	// Rand is read when a log is created. Nil means crypto/rand.Reader.
	Rand io.Reader
	// SegmentBytes is the size of a segment file, 4 KiB to 1 GiB. 0 means 64 MiB. A single append
	// that is larger gets a segment that holds it.
	SegmentBytes int64
	// CacheBytes bounds the memory for recent entries of all groups, counted as payload plus a fixed cost for
	// each entry. Applied entries use at most half of it (see Group.Applied). 0 means 32 MiB.
	CacheBytes int64
	// ReserveBytes is the size of the ballast file, which is deleted when the disk is full so that votes and
	// compactions can still be written. 0 means SegmentBytes, -1 means no ballast.
	ReserveBytes int64
	// Repair decides how Open handles corruption. If false, Open fails with a *CorruptionError. If true, Open succeeds
	// and fences the affected groups (see Group.Corruption).
	Repair bool
	// KeepIfEndLost is for a caller that gives up a log whose end is lost. If a group has corruption that is not a hole (see
	// CorruptionError.IsHole), Open with Repair then changes nothing on disk, and the log rejects all writes with ErrInvalid.
	KeepIfEndLost bool
	// Existing says that there was a log before: Open returns ErrMissing instead of making a new one.
	Existing bool
	// Snapshots, if not nil, returns the marks of a group's intact snapshots, in any order. Open calls it when
	// a group lacks entries. If a snapshot covers them, the group's log begins after that snapshot and does not
	// count as corrupt.
	Snapshots func(group uint64) []Mark
	// Unreadable, if not nil, is called when the log cannot read entries of a group that it wants to move out
	// of its oldest segment. No segment can be removed until the group compacts those entries. Unreadable must
	// not call the log.
	Unreadable func(group uint64)
	// Inline makes the log start no goroutine: segments are prepared, the superblock is written
	// and files are removed within Append, Compact and Close. Deterministic simulation needs it.
	Inline bool
	// Now is the clock for Log.SyncStarted and for scheduling superblocks. Nil means time.Now.
	Now func() time.Time
	// Progress, if not nil, is called during Open after about every 64 MiB read, with the bytes
	// read and the bytes to read.
	Progress func(done, total int64)
	// Logger gets one record for each change of state. Nil discards.
	Logger *slog.Logger
}

const (
	segmentBytesDefault = 64 << 20
	segmentBytesMin     = 4 << 10
	segmentBytesMax     = 1 << 30
	cacheBytesDefault   = 32 << 20
	clusterIDBytesMax   = 63
)

// withDefaults returns the options with every unset field filled in.
func (o Options) withDefaults() Options {
	o.FS = orOS(o.FS)
	o.Rand = cmp.Or(o.Rand, rand.Reader)
	o.SegmentBytes = cmp.Or(o.SegmentBytes, segmentBytesDefault)
	o.CacheBytes = cmp.Or(o.CacheBytes, cacheBytesDefault)
	o.ReserveBytes = cmp.Or(o.ReserveBytes, o.SegmentBytes)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
	}
	return o
}

// orOS returns fs, or the file system of the operating system if fs is nil.
func orOS(fs vfs.FS) vfs.FS { return cmp.Or[vfs.FS](fs, vfs.OS{}) }

// validate names the first field that is out of its range.
func (o Options) validate() error {
	switch n := len(o.Identity.ClusterID); {
	case o.Dir == "":
		return fmt.Errorf("%w: Options.Dir is empty", ErrInvalid)
	case n < 1 || n > clusterIDBytesMax:
		return fmt.Errorf("%w: ClusterID has %d bytes, must have 1 to %d", ErrInvalid, n,
			clusterIDBytesMax)
	case o.Identity.NodeID == 0:
		return fmt.Errorf("%w: NodeID must not be 0", ErrInvalid)
	case o.SegmentBytes < segmentBytesMin || o.SegmentBytes > segmentBytesMax:
		return fmt.Errorf("%w: SegmentBytes is %d, must be between %d and %d", ErrInvalid,
			o.SegmentBytes, segmentBytesMin, segmentBytesMax)
	case o.CacheBytes < 0:
		return fmt.Errorf("%w: CacheBytes is %d, must not be negative", ErrInvalid, o.CacheBytes)
	}
	return nil
}
