package membership

import (
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// RequestKind is the operation of a GroupRequest.
type RequestKind int

const (
	// Inspect requests Peer's report on Group, with a short timeout.
	Inspect RequestKind = iota
	// InspectLeader is Inspect for the presumed leader. It also requests the progress of Joining, which may take longer.
	InspectLeader
	// ChangeMembers makes the leader Peer propose the ConfStep. The leader responds after applying it.
	ChangeMembers
	// TransferLeader makes the leader Peer transfer leadership to Transferee.
	TransferLeader
)

// Timeout returns the time limit of a GroupRequest. A step may wait one election timeout before it is proposed, and a
// leadership transfer may take two.
func (kind RequestKind) Timeout(o *drive.Options) time.Duration {
	if kind == Inspect {
		return 5 * o.Tick
	}
	return 5 * o.ElectionTimeout()
}

// GroupRequest is an RPC to a replica, which may be on this node. A request that fails may still have taken effect.
type GroupRequest struct {
	Kind        RequestKind
	Peer, Group uint64
	ConfStep
	Joining []uint64
	// Confirm makes InspectLeader fail on a deposed leader.
	Confirm    bool
	Transferee uint64
	// Candidates, if set, makes the leader choose one of them instead of Transferee.
	Candidates []uint64
}

// GroupReport is a replica's view of its group, and the response to a GroupRequest.
type GroupReport struct {
	Membership *apply.Membership // as applied by the replica; nil if the request failed
	// EquivalentVersion is explained at drive.Applier.EquivalentVersion.
	EquivalentVersion uint64
	// WithoutAddress lists the members whose addresses in Membership are not replicated, but come from the responder's options.
	WithoutAddress []uint64
	Leader         uint64
	IsRemoved      bool // the group was removed from the cluster
	// IsLeader is true if the replica is the leader and has applied an entry of its term. Only then is Progress valid.
	IsLeader bool
	Progress []Progress
}

// ProgressOf returns the progress of a replica. A replica that the report does not list is not connected.
func (r *GroupReport) ProgressOf(id uint64) Progress {
	if i := slices.IndexFunc(r.Progress, func(p Progress) bool { return p.ID == id }); i >= 0 {
		return r.Progress[i]
	}
	return Progress{ID: id}
}

// Progress is the leader's view of a replica. Its JSON encoding is part of the peer protocol.
type Progress struct {
	ID uint64 `json:"id"`
	// Entries is the number of entries by which the replica's log or state machine lags. Bytes is their size, possibly estimated.
	Entries   uint64 `json:"entries"`
	Bytes     int64  `json:"bytes"`
	Match     uint64 `json:"match"`
	Connected bool   `json:"connected"`
	// Replicating is set in Raft's StateReplicate.
	Replicating bool   `json:"replicating"`
	Snapshot    uint64 `json:"snapshot,omitempty"`
	Restoring   bool   `json:"restoring,omitempty"`
	// Shards is the number of shard replicas left on a decommissioning member.
	Shards int `json:"-"`
}

// A learner is promoted only while its lag is within these limits.
const (
	PromotionLagEntriesMax = 1000
	promotionLagBytesMax   = 4 << 20
)

// IsCaughtUp reports whether the replica may be promoted.
func (p Progress) IsCaughtUp() bool {
	return p.Entries <= PromotionLagEntriesMax && p.Bytes <= promotionLagBytesMax && p.Connected && p.Replicating && !p.Restoring
}
