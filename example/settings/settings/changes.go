package settings

import "github.com/connectraft/connect/statemachine"

// Kept is the number of changes that the feed retains.
const Kept = 1000

// topic is the feed's only topic. It is empty, so that clients can omit it.
const topic = ""

// Feed serves every change, in order.
var Feed = statemachine.ReadFeed("feed", func(s *State) *statemachine.Feed[Change] { return &s.Feed })

// Change records that a key was set or deleted.
type Change struct {
	Version    uint64
	Key, Value string
	IsDeleted  bool
}

// record appends a change to the feed, and returns the new version.
func (s *State) record(meta statemachine.Meta, change Change) uint64 {
	change.Version = s.Counters.At("version") + 1
	s.Counters.Set("version", change.Version)
	if meta.Version >= 2 {
		s.Feed.Append(meta, topic, change, statemachine.Retention{Count: Kept})
	}
	s.updateHistory(meta, change)
	return change.Version
}

func (s *State) latest(struct{}) (uint64, error) { return s.Counters.At("version"), nil }
