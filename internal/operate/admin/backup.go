package admin

// Backup is the body of POST /v1/backup. The answer is a backup as package backup has it.
type Backup struct {
	// Have is what the caller has of groups. Of these it gets the log after it, or is told that the node has that no
	// more. Of all others it gets the whole state, unless it wants only what follows.
	Have []Have `json:"have,omitempty"`
	Only bool   `json:"only,omitempty"`
}

// Have says up to which entry the caller has the log of a group.
type Have struct {
	Group uint64 `json:"group"`
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}
