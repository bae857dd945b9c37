package rollout

import (
	"errors"
	"fmt"
	"sync/atomic"
)

// Format is a format level: the formats of log entries and stored state that one release of Connect can read. Each level includes
// the lower ones. The values are stored in logs and snapshots.
type Format int32

const (
	// Format04 is the lowest level, because release 0.4 introduced upgrade.hold.
	Format04 Format = 4
	// Format05 adds envelopes, which give sessions and idempotency keys their owners, and suspended timers.
	Format05 Format = 5
	// Format06 is the first level that a hold defers, and that a group records explicitly; see apply.ActivateFormat.
	Format06 Format = 6

	// NewestFormat is the level of this binary.
	NewestFormat = Format06
)

// String returns the oldest release that supports the level.
func (f Format) String() string { return fmt.Sprintf("0.%d", int32(f)) }

// Gate.Check returns these errors.
var (
	ErrUnsupported = errors.New("not all members have announced support for it; start or upgrade them")
	ErrHeld        = errors.New("upgrade.hold is set; run connect upgrade finalize")
)

// Usage holds the highest format level that was used. It is safe for concurrent use, and its zero value is Format04.
type Usage struct{ level atomic.Int32 }

// Level returns the highest recorded level.
func (u *Usage) Level() Format { return max(Format04, Format(u.level.Load())) }

// Record raises the level to at least f.
func (u *Usage) Record(f Format) {
	for old := u.level.Load(); old < int32(f); old = u.level.Load() {
		u.level.CompareAndSwap(old, int32(f))
	}
}

// Gate decides whether a node may start using a format, which rules out a downgrade below that format's level. It is safe for
// concurrent use, and its zero value allows nothing.
//
// The decision protects availability only. A member that is downgraded anyway stops at the first data that it cannot read.
type Gate struct {
	// Used covers all replicas on this node. A hold does not apply up to this level, because it could not preserve a downgrade.
	Used Usage
	// IsNewCluster overrides a hold from the bootstrap until group 1 has recorded the cluster's initial level.
	IsNewCluster atomic.Bool

	members atomic.Pointer[Support]
}

// Support summarizes the last announcements of all members.
type Support struct {
	// Common is the highest level that all members support, or 0 if a member has announced none.
	Common Format
	// IsHeld is set if any member has upgrade.hold set.
	IsHeld bool
}

// SetSupport replaces the summary of the members' announcements.
func (g *Gate) SetSupport(s Support) { g.members.Store(&s) }

// Support returns the argument of the last SetSupport.
func (g *Gate) Support() Support {
	if s := g.members.Load(); s != nil {
		return *s
	}
	return Support{}
}

// Check returns nil if the node may start using formats of level f.
func (g *Gate) Check(f Format) error {
	members := g.Support()
	if f > members.Common {
		return ErrUnsupported
	}
	// Release 0.5 uses its formats despite a hold, and its clients rely on them to deduplicate retries. A cluster that has not needed
	// them yet cannot be distinguished from one of release 0.4.
	if f <= Format05 {
		return nil
	}
	if members.IsHeld && !g.IsNewCluster.Load() && f > g.Used.Level() {
		return ErrHeld
	}
	return nil
}
