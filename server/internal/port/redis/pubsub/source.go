package pubsub

import (
	"slices"
	"strings"
)

// Source takes the announcements of the machine of one group, in its apply stage.
type Source struct {
	hub   *Hub
	group uint64
	index uint64 // of the last command; 0 = none since a restore

	// Of the command that runs:
	isTracked        bool           // the hub had trackers in use when it began
	cause            []*expectation // that it matches
	changed, expired []string       // for the prefixes, which get one message for a command
}

// NewSource returns the source for a new machine of a group. If the group had another machine on this node, the new one will apply old
// commands again, so the clients of the old one are dropped.
func (h *Hub) NewSource(group uint64, hasChannels, hasChanges bool) *Source {
	h.hasChannels.Store(hasChannels)
	h.hasChanges.Store(hasChanges)
	h.skip(group)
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

// Read notes that the answer of the command depends on a key.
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

// Changed invalidates a key. isExpired says that time has changed it, and not the command.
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
	h.noteTrackedLocked()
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
		_, isTold := slices.BinarySearch(expired, key)
		return isTold
	})
	s.changed, s.expired = nil, nil
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	s.hub.broadcastLocked(expired, nil)
	s.hub.broadcastLocked(changed, s.cause)
}

// ProbeQuery is a read whose answer never changes. No command begins with its byte, so the ports do not admit it.
const ProbeQuery = "\xfd"

// BeforeRestore clears the state of the last command.
func (s *Source) BeforeRestore() { s.index, s.isTracked, s.cause = 0, false, nil }

// AfterRestore disconnects the group's subscribers and invalidates all keys, because the snapshot has skipped commands.
func (s *Source) AfterRestore() { s.hub.skip(s.group) }
