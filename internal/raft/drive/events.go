package drive

import "time"

// The events that this package reports; package node documents them.
const (
	LeaderChanged    = "leader_changed"
	SnapshotCut      = "snapshot_cut"
	SnapshotPutOff   = "snapshot_put_off"
	SnapshotRestored = "snapshot_restored"
	SnapshotFailed   = "snapshot_failed"
	DamageFound      = "damage_found"
	DamageRepaired   = "damage_mended"
	LogReset         = "log_renewed"
	PeerRefused      = "peer_refused"
	GroupStarted     = "group_started"
	GroupFailed      = "group_failed"
	DiskFull         = "disk_full"
	DiskRoom         = "disk_room"
	DiskHung         = "disk_hung"
	DiskReturned     = "disk_returned"
)

// Event is something that has happened. Fields that its kind does not use are zero.
type Event struct {
	Kind              string
	Peer, Term, Index uint64
	Bytes             int64
	Took, Stood       time.Duration
	Detail            string
}
