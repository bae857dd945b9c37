package rollout

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/contract"
)

const (
	// Release is the release of this binary. Peers and the status announce it.
	Release = "0.15"
	// PreviousRelease is the oldest release that may run in one cluster with this one.
	PreviousRelease = "0.14"
)

// ErrOutdated completes a sentence about a member whose release is too old.
var ErrOutdated = errors.New("runs a release of Connect before " + PreviousRelease + ": stop all members and " +
	"start the new release on the same data, or first upgrade all members to " + PreviousRelease)

// Format is a format level: the formats of log entries and stored state that one release of Connect can read. Each level includes
// the lower ones. The values are stored in logs and snapshots.
//
// A level may change what a command does. A group therefore reaches it only through an entry of its
// log, and the entries before that one replay as they were first applied.
type Format int32

const (
	// Format06 is the first level that a group records.
	Format06 Format = 6
	// Format14 is the level of release 0.14.
	Format14 Format = 14
	// Format15 is the level of release 0.15.
	Format15 Format = 15

	// PreviousFormat is the level of PreviousRelease. No lower level is activated.
	PreviousFormat = Format14
	// NewestFormat is the level of this binary.
	NewestFormat Format = contract.NewestFormat
)

// String returns the oldest release that supports the level.
func (f Format) String() string { return fmt.Sprintf("0.%d", int32(f)) }

// Gate decides whether a node may start using a format, which rules out a downgrade below that format's level. It is safe for
// concurrent use, and its zero value allows nothing.
//
// The decision protects availability only. A member that is downgraded anyway stops at the first data that it cannot read.
type Gate struct{ members atomic.Pointer[Support] }

// Support summarizes the last handshakes of all members.
type Support struct {
	// Common is the highest level that all members are known to support. It is 0 until every member
	// has sent a handshake.
	Common Format
	// IsHeld is set if any member has a hold.
	IsHeld bool
}

// SetSupport replaces the summary of the members' handshakes.
func (g *Gate) SetSupport(s Support) { g.members.Store(&s) }

// Support returns the argument of the last SetSupport.
func (g *Gate) Support() Support {
	if s := g.members.Load(); s != nil {
		return *s
	}
	return Support{}
}

// Allowed returns the highest level that the node may activate without an operator, or 0.
//
// A hold keeps the level of existing data, so that a downgrade also restores the earlier behavior.
// A new group, which has applied no command, has no earlier behavior. It
// gets the highest level that PreviousRelease can read.
func (g *Gate) Allowed(isNew bool) Format {
	members := g.Support()
	switch {
	case !members.IsHeld:
		return members.Common
	case isNew:
		return min(members.Common, PreviousFormat)
	}
	return 0
}
