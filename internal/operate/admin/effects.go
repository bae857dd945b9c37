package admin

import "time"

// Effect describes one outbox of a group on one node.
type Effect struct {
	Name      string  `json:"name"`
	Pending   int     `json:"pending"`
	OldestAge float64 `json:"oldest_age_seconds"`
	// Paused is set from a restore or recovery until an operator resumes effects.
	Paused bool `json:"paused,omitempty"`
	// LastError is the last error on this node. It is cleared when the outbox becomes empty.
	LastError   string    `json:"last_error,omitempty"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
	// AbandonedItems counts the items that expired or were canceled on this node since its replica started.
	AbandonedItems uint64 `json:"abandoned_items,omitempty"`
}
