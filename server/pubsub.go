package server

import "github.com/connectraft/connect/server/internal/port/redis/pubsub"

// Publisher is an optional interface for a RESP state machine whose commands publish messages. If it is implemented, the
// server handles SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE, the matching UNSUBSCRIBE commands and PUBSUB. PUBSUB reports
// cluster-wide counts.
//
// A state machine must be deterministic, so it has no access to the number of clients that received a message. If a write
// named "publish" or "spublish" returns an integer, the server replaces that integer with the number of subscriptions to
// the channel (the first argument) on the node that the Redis client is connected to.
type Publisher interface {
	// SetChannels is called once, before any command. The state machine must retain the argument across Restore.
	SetChannels(Channels)
}

// Channels delivers messages to this node's subscribers in the state machine's Raft group. Every node applies every
// command, so messages reach the subscribers on all nodes, in log order.
//
// Call its methods only from Apply or Wake. They copy their arguments, and never wait for a client. The zero value does nothing.
type Channels struct{ source *pubsub.Source }

// Publish sends a message to the subscribers of a channel, and of the patterns that match it.
func (c Channels) Publish(channel, message []byte) {
	if c.source != nil {
		c.source.Publish(pubsub.Channel, channel, message)
	}
}

// PublishToShard sends a message to the clients that have subscribed to a channel with SSUBSCRIBE.
func (c Channels) PublishToShard(channel, message []byte) {
	if c.source != nil {
		c.source.Publish(pubsub.Shard, channel, message)
	}
}

// Invalidator is an optional interface for a RESP state machine that reports the keys that it reads and changes. If it is
// implemented, the server supports all modes of CLIENT TRACKING, which Redis clients use for client-side caching.
type Invalidator interface {
	// SetTracking is called once, before any command. The state machine must retain the argument across Restore.
	SetTracking(Tracking)
}

// Tracking is used by an [Invalidator] to report key accesses. An unreported change leaves stale data in client caches; a
// redundant report only causes a cache miss. Restore does not need to report anything.
//
// Call its methods only from Apply, Wake or Query. They never wait for a client, and are cheap when no client uses
// tracking. The zero value does nothing.
type Tracking struct{ source *pubsub.Source }

// IsActive reports whether any client may be tracking keys during the current command. If not, the state machine can skip
// reporting.
func (t Tracking) IsActive() bool { return t.source != nil && t.source.IsTracked() }

// Read reports that the current command's response depends on a key, whether or not the key exists. If the calling client
// uses tracking, it is notified when the key next changes.
func (t Tracking) Read(key string) {
	if t.IsActive() {
		t.source.Read(key)
	}
}

// Changed reports that a command creates, changes or removes a key.
func (t Tracking) Changed(key string) {
	if t.IsActive() {
		t.source.Changed(key, false)
	}
}

// Expired reports that a key has expired, for example in Wake. Unlike Changed, it notifies the calling client even if that
// client uses NOLOOP. If both are called for the same change, call Expired first.
func (t Tracking) Expired(key string) {
	if t.IsActive() {
		t.source.Changed(key, true)
	}
}

// ChangedAll reports that any key may have changed.
func (t Tracking) ChangedAll() {
	if t.source != nil {
		t.source.ChangedAll()
	}
}

// MatchGlob reports whether text matches a Redis glob pattern, as used by PSUBSCRIBE and KEYS: * matches any string, ?
// any byte, [a-c] a byte in the class and [^a-c] a byte outside it. A backslash escapes the next byte.
func MatchGlob(pattern, text string) bool { return pubsub.Matches(pattern, text) }

// newPubSubHook connects a state to the hub. It returns nil if the state is neither a Publisher nor an Invalidator.
func newPubSubHook(hub *pubsub.Hub, group uint64, state any) *pubsub.Source {
	if a, ok := state.(*databaseAdapter); ok {
		state = a.machine
	}
	publisher, isPublisher := state.(Publisher)
	invalidator, isInvalidator := state.(Invalidator)
	if !isPublisher && !isInvalidator {
		return nil
	}
	source := hub.NewSource(group, isPublisher, isInvalidator)
	if isPublisher {
		publisher.SetChannels(Channels{source})
	}
	if isInvalidator {
		invalidator.SetTracking(Tracking{source})
	}
	return source
}
