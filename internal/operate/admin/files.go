package admin

// Files says what other programs have done to the data directory of a running node. Older releases leave it out.
type Files struct {
	// LogDeleted says that the file to which the node appends was deleted or moved. The node is not ready, and still gives
	// backups.
	LogDeleted bool `json:"log_deleted,omitempty"`
	// SnapshotsDenied says why the directory for snapshots cannot be written, and what helps.
	SnapshotsDenied string `json:"snapshots_denied,omitempty"`
	// NoInodes says that the log is full because its file system can hold no more files.
	NoInodes bool `json:"no_inodes,omitempty"`
}
