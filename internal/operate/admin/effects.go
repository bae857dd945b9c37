package admin

import (
	"slices"
	"strings"
	"time"
)

// Effect describes one outbox of a group on one node.
type Effect struct {
	Name      string  `json:"name"`
	Pending   int     `json:"pending"`
	OldestAge float64 `json:"oldest_age_seconds"`
	// Paused is set from a restore or recovery until an operator resumes effects.
	Paused bool `json:"paused,omitempty"`
	// LastError is the last error on this node. It is cleared when the outbox becomes empty.
	// Its form is "SUBJECT: MESSAGE", where the subject is an item's key or an operation.
	LastError   string    `json:"last_error,omitempty"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
	// AbandonedItems counts the items that expired or were canceled on this node since its replica started.
	AbandonedItems uint64 `json:"abandoned_items,omitempty"`
}

// WithoutEffectErrors returns a copy of s for a user who lacks the role admin. The message of an
// effect's error often contains a secret, such as the URL of a webhook.
func (s Status) WithoutEffectErrors() *Status {
	s.Groups = slices.Clone(s.Groups)
	for i, g := range s.Groups {
		s.Groups[i].Effects = withoutMessages(g.Effects)
	}

	if s.Sharding != nil {
		s.Sharding = new(*s.Sharding)
		s.Sharding.Stored = slices.Clone(s.Sharding.Stored)
		for i, replica := range s.Sharding.Stored {
			s.Sharding.Stored[i].Effects = withoutMessages(replica.Effects)
		}
	}
	return &s
}

func withoutMessages(effects []Effect) []Effect {
	effects = slices.Clone(effects)
	for i, e := range effects {
		if subject, _, ok := strings.Cut(e.LastError, ": "); ok {
			effects[i].LastError = subject + ": the message is hidden without the role admin"
		}
	}
	return effects
}
