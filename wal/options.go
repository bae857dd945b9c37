package wal

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/connectraft/connect/internal/system/vfs"
)

// Identity identifies the node that owns a log. It is stored in every segment and superblock.
type Identity struct {
	// ClusterID has 1 to 63 bytes.
	ClusterID string
	// NodeID is the raft id of the node.
	NodeID uint64
	// Incarnation is a random ID that is generated when the log is created. A node whose disk was wiped therefore
	// restarts with a different incarnation.
	Incarnation uint64
}

// Options configures Open. Dir and Identity are required.
type Options struct {
	// FS is the file system. Nil means the OS file system; only Connect's own tests use another.
	FS vfs.FS
	// Dir is the directory of the log. Open creates it if necessary.
	Dir string
	// Identity identifies the node. For a new log, an Incarnation of 0 is replaced by a random value. For an existing
	// log, Incarnation is ignored, and Open returns an *IdentityError unless ClusterID and NodeID match.
	Identity Identity
	// Metadata is the initial [Log.Metadata] of a new log. It is ignored for an existing one.
	Metadata []byte
	// Rand generates the Incarnation of a new log. Nil means crypto/rand.Reader.
	Rand io.Reader
	// SegmentBytes is the size of a segment file, 4 KiB to 1 GiB. 0 means 64 MiB. A segment is enlarged if a single
	// append exceeds this size.
	SegmentBytes int64
	// CacheBytes bounds the memory for recent entries of all groups, counted as payload plus a fixed cost for
	// each entry. Applied entries use at most half of it (see Group.SetEvictionHint). 0 means 32 MiB.
	CacheBytes int64
	// ReserveBytes is the size of the ballast file, which is deleted when the disk is full so that votes and
	// compactions can still be written. 0 means SegmentBytes, -1 means no ballast.
	ReserveBytes int64
	// Repair decides how Open handles corruption. If false, Open fails with a *CorruptionError. If true, Open succeeds
	// and fences the affected groups (see Group.Corruption).
	Repair bool
	// KeepIfEndLost, together with Repair, opens the log read-only if any group may have lost the tail of its log
	// (CorruptionError.IsHole is false). The files stay unmodified, and all writes return ErrInvalid. Set it if you replace such a
	// log instead of repairing it.
	KeepIfEndLost bool
	// FailOnReadError makes Open return the error of a failed read, and modify nothing, if the log needs the unreadable data. Otherwise
	// that data counts as corrupt, and with Repair its group stays fenced even after the error has passed.
	FailOnReadError bool
	// FenceUnreadableEnd makes unreadable bytes at the end of the log count as a lost tail. Otherwise Open returns the read error,
	// even with Repair, because those bytes may hold the last acknowledged append.
	FenceUnreadableEnd bool
	// Existing requires the log to exist: Open returns ErrMissing instead of creating it.
	Existing bool
	// Snapshots, if not nil, lists a group's intact snapshots in any order. Open calls it if entries are missing. If a
	// snapshot covers those entries, Open compacts the log to that snapshot instead of reporting corruption.
	Snapshots func(group uint64) []Mark
	// Unreadable, if not nil, is called when a read error prevents the log from moving a group's live entries out of
	// the oldest segment. No segment can be removed until those entries are compacted. The callback must not call
	// methods of the Log.
	Unreadable func(group uint64)
	// Inline disables background goroutines, for deterministic simulation. Their work is done synchronously in Append,
	// Compact and Close.
	Inline bool
	// Now is the clock for Log.SyncStarted and for scheduling superblocks. Nil means time.Now.
	Now func() time.Time
	// Progress, if not nil, is called during Open after about every 64 MiB read, with the bytes
	// read and the bytes to read.
	Progress func(done, total int64)
	// Logger logs state changes. Nil disables logging.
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
