// Package rollout controls the two steps of an upgrade that cannot be undone: activating a service version, and using a new data
// format. Link connects a server, which decides when to activate a version, with its node, which announces and replicates versions.
// Gate decides when a format may be used.
package rollout

import (
	"context"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/contract"
)

// Link is shared by one server and its node.
type Link struct {
	// Supported holds the versions of this binary. The server sets it before node.Open.
	Supported contract.Versions
	// Rules is the result of typed.AllRules for this binary. The server sets it before node.Open.
	Rules []string
	// CannotAbandon names the effects without MaxAge and Cancelable. The server sets it before node.Open.
	CannotAbandon []string
	// Initial is the version that a new cluster must reach before this node accepts writes. The server keeps it up to date.
	Initial atomic.Int64
	// Common is the newest version that all members support, or that group 1 has activated. The server keeps it up to date.
	Common atomic.Int64
	// DelaysActivation reports whether a replica's next version must wait for an index build. OutdatedIndex returns the name of an index
	// that does not match its key function, or "". The server sets both along with Rules. They do not block.
	DelaysActivation func(group uint64) bool
	OutdatedIndex    func(group uint64) string
	// Node is set by node.Open.
	Node Node
}

// Node is what the server needs from package node.
type Node interface {
	// Members summarizes the announcements of all members, including this node and learners.
	Members() Members
	// Active returns the active version of the local replica, or 0 if it has not started. For isNew, see apply.State.IsNew.
	Active(group uint64) (version int, isNew bool)
	// LedBelow returns the groups that this node leads and whose active version is below the given one, unless a build delays them.
	LedBelow(version int) []uint64
	// Activate replicates apply.ActivateVersion, after waiting for any index build. The node needs no replica of a shard.
	Activate(ctx context.Context, group uint64, version int) error
	// Formats returns the node's Gate.
	Formats() *Gate
	// UsedFormat returns the highest format level of the local replicas. It may be too low unless
	// all of them have caught up since they started.
	UsedFormat() (f Format, hasCaughtUp bool)
	// ActivateFormat replicates apply.ActivateFormat despite any hold. The node needs no replica of a shard.
	ActivateFormat(ctx context.Context, group uint64, f Format) error
	// AwaitsResume reports whether the local replica of group 1 has Format15, and has not recorded
	// the node's generation. The result may be wrong until the replica has caught up.
	AwaitsResume() bool
	// Resume replicates apply.Resume with the node's generation. Group 1 must have Format15.
	Resume(ctx context.Context) error
}

// Members summarizes what the members have announced.
type Members struct {
	// Newest maps a member's ID to the newest version that it supports. It omits the members in Unknown.
	Newest map[uint64]int
	// Unknown lists the members that are disconnected, or have announced nothing since they last started.
	Unknown []uint64
	// IsHeld is set if any member in Newest has a hold.
	IsHeld bool
	// CannotAbandon joins the Link.CannotAbandon of the members in Newest.
	CannotAbandon []string
}

// Common returns the newest version that all members are known to support.
func (m Members) Common() int {
	if len(m.Unknown) > 0 {
		return 1
	}
	common := contract.VersionMax
	for _, version := range m.Newest {
		common = min(common, version)
	}
	return common
}
