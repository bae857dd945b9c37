package pubsub

import (
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/firstbyte"
)

// Source receives the messages and key changes of one group's state machine. It runs in the apply stage.
type Source struct {
	hub   *Hub
	group uint64
	index uint64 // index of the last write, or 0 after a restore

	// State of the current command:
	isTracked        bool           // tracking was active when it started
	cause            []*expectation // matching expectations
	changed, expired []string       // keys to send to prefix trackers in AfterApply
}

// NewSource returns the source for a group's new state machine. It disconnects the subscribers of any previous machine, because the
// new one replays old commands.
func (h *Hub) NewSource(group uint64, hasChannels, hasChanges bool) *Source {
	h.hasChannels.Store(hasChannels)
	h.hasChanges.Store(hasChanges)
	h.resetGroup(group)
	return &Source{hub: h, group: group}
}

// Publish sends a message to the subscribers of a channel. kind is Channel or Shard.
func (s *Source) Publish(kind Kind, channel, text []byte) {
	if s.hub.isSubscribed.Load() {
		s.hub.publish(s.group, kind, string(channel), text)
	}
}

// IsTracked reports whether Read and Changed may have an effect during this command.
func (s *Source) IsTracked() bool { return s.isTracked }

// Read records that the current command's response depends on key.
func (s *Source) Read(key string) {
	if len(s.cause) == 0 {
		return
	}
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	for _, e := range s.cause {
		if e.TracksReads {
			e.tracker.trackLocked(key)
		}
	}
}

// Changed invalidates a key. isExpired is true if the cause was expiry rather than the current command.
func (s *Source) Changed(key string, isExpired bool) {
	h, cause, list := s.hub, s.cause, &s.changed
	if isExpired {
		cause, list = nil, &s.expired
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.invalidateLocked(key, cause); len(h.prefixes) > 0 && (len(*list) == 0 || (*list)[len(*list)-1] != key) {
		*list = append(*list, strings.Clone(key))
	}
	h.updateTrackedLocked()
}

// ChangedAll invalidates all keys.
func (s *Source) ChangedAll() {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	s.hub.invalidateAllLocked()
}

// BeforeApply records the index of a write, and calls BeforeCommand.
func (s *Source) BeforeApply(index uint64, command []byte) {
	s.index = index
	s.BeforeCommand(command)
}

// BeforeCommand finds the caching clients that sent a write or a read. A tracker that is enabled later reads after this command, so
// it needs no notification.
func (s *Source) BeforeCommand(command []byte) {
	clear(s.cause)
	s.cause = s.cause[:0]
	if s.isTracked = s.hub.isTracked.Load(); s.isTracked {
		s.hub.mu.Lock()
		defer s.hub.mu.Unlock()
		s.cause = s.hub.matchLocked(s.cause, s.group, s.index, command)
	}
}

// AfterApply sends the keys that the command changed to the clients that track prefixes.
func (s *Source) AfterApply() {
	if len(s.changed)+len(s.expired) == 0 {
		return
	}
	slices.Sort(s.expired)
	slices.Sort(s.changed)
	expired := slices.Compact(s.expired)
	changed := slices.DeleteFunc(slices.Compact(s.changed), func(key string) bool {
		_, isExpired := slices.BinarySearch(expired, key)
		return isExpired
	})
	s.changed, s.expired = nil, nil
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	s.hub.broadcastLocked(expired, nil)
	s.hub.broadcastLocked(changed, s.cause)
}

// ProbeQuery is a read with a constant response. No command starts with this byte, so clients cannot send it.
const ProbeQuery = firstbyte.PubSubProbe

// BeforeRestore clears the state of the last command.
func (s *Source) BeforeRestore() { s.index, s.isTracked, s.cause = 0, false, nil }

// AfterRestore disconnects the group's subscribers and invalidates all keys, because the snapshot has skipped commands.
func (s *Source) AfterRestore() { s.hub.resetGroup(s.group) }
