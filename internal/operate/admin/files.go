package admin

// Files reports file system problems in the data directory of a running node.
type Files struct {
	// LogDeleted is set if the active WAL segment was deleted or moved. The node is not ready, but still serves backups.
	LogDeleted bool `json:"log_deleted,omitempty"`
	// SnapshotsDenied explains why the snapshot directory is not writable, and how to fix it.
	SnapshotsDenied string `json:"snapshots_denied,omitempty"`
	// NoInodes is set if the WAL cannot grow because its file system is out of inodes.
	NoInodes bool `json:"no_inodes,omitempty"`
}
