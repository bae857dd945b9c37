package admin

// Backup is the body of POST /v1/backup. The response is a backup in the format of package backup.
type Backup struct {
	// Have lists the groups of which the caller already has a backup. For each, the node sends the log after that
	// point, or reports that it no longer has that log. For all other groups it sends the full state, unless Partial is set.
	Have    []Have `json:"have,omitempty"`
	Partial bool   `json:"only,omitempty"`
	// Shards is set by a member that relays a backup. The node then sends only the listed shards for which it has a current
	// replica, with an empty log range for a shard without new entries.
	Shards []uint64 `json:"shards,omitempty"`
}

// Have identifies the last log entry of a group that the caller has backed up.
type Have struct {
	Group uint64 `json:"group"`
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}
