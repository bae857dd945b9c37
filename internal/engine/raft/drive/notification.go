package drive

import "time"

// The events that this package reports; package node documents them.
const (
	LeaderChanged      = "leader_changed"
	SnapshotTaken      = "snapshot_cut"
	SnapshotDeferred   = "snapshot_put_off"
	SnapshotRestored   = "snapshot_restored"
	SnapshotFailed     = "snapshot_failed"
	CorruptionFound    = "damage_found"
	CorruptionRepaired = "damage_mended"
	LogReset           = "log_renewed"
	PeerRefused        = "peer_refused"
	GroupStarted       = "group_started"
	GroupFailed        = "group_failed"
	DiskFull           = "disk_full"
	DiskSpaceRecovered = "disk_room"
	DiskHung           = "disk_hung"
	DiskResumed        = "disk_returned"
)

// Notification is the internal form of a node.Event. Fields that its kind does not use are zero.
type Notification struct {
	Kind              string
	Peer, Term, Index uint64
	Bytes             int64
	Took, Paused      time.Duration
	Detail            string
}
