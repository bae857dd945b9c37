package admin

// Service describes the service versions that a node's binary supports.
type Service struct {
	Oldest int `json:"oldest"`
	Newest int `json:"newest"`
	// Hold is the node's setting upgrade.hold.
	Hold bool `json:"hold,omitempty"`
}

// Finalized is the response to POST /v1/upgrade/finalize.
type Finalized struct {
	ServiceVersion int `json:"service_version"`
}
