package server

import "github.com/connectraft/connect/server/internal/announce"

// Publisher is an optional interface of the state machine of a RESP service: its commands publish messages. The server then
// answers SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE, the matching UNSUBSCRIBE commands and PUBSUB for Redis clients. PUBSUB counts on all nodes.
//
// The responses of a state machine have to be the same on all nodes, so it cannot learn how many clients a message has reached. If the
// service has a write "publish" or "spublish" that answers with an integer, a Redis client gets in its place the number of
// subscriptions to the first argument on the client's node.
type Publisher interface {
	// SetChannels is called once, before any command. The state has to keep the argument across Restore.
	SetChannels(Channels)
}

// Channels sends messages to the clients of this node that have subscribed in the group of the state machine. Every node applies every
// command, so a message reaches the subscribers of all nodes, in the order of the log.
//
// Call its methods only from Apply or Wake. They copy their arguments, and never wait for a client. The zero value does nothing.
type Channels struct{ source *announce.Source }

// Publish sends a message to the subscribers of a channel, and of the patterns that match it.
func (c Channels) Publish(channel, message []byte) {
	if c.source != nil {
		c.source.Publish(announce.Channel, channel, message)
	}
}

// PublishToShard sends a message to the clients that have subscribed to a channel with SSUBSCRIBE.
func (c Channels) PublishToShard(channel, message []byte) {
	if c.source != nil {
		c.source.Publish(announce.Shard, channel, message)
	}
}

// Invalidator is an optional interface of the state machine of a RESP service: it reports which keys it reads and changes. The
// server then answers CLIENT TRACKING in full, so Redis clients can cache responses until they are told of a change.
type Invalidator interface {
	// SetTracking is called once, before any command. The state has to keep the argument across Restore.
	SetTracking(Tracking)
}

// Tracking receives the reports of an [Invalidator]. A change that is not reported leaves a stale response in the
// caches of clients; a redundant report only costs them a read. Restore need not report anything.
//
// Call its methods only from Apply, Wake or Query. They never wait for a client, and cost almost nothing while no client caches. The zero
// value does nothing.
type Tracking struct{ source *announce.Source }

// IsActive reports whether reports may have an effect during the current command. A state can skip work that only they need.
func (t Tracking) IsActive() bool { return t.source != nil && t.source.IsTracked() }

// Read reports that the response of a command depends on a key, which need not exist. The client of the command, if it
// caches, is told of the next change of the key.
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

// Expired is Changed for an expiry, as in Wake. It also reaches a client that has asked not to be told of its own
// changes. If both are called for one change, call Expired first.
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
func MatchGlob(pattern, text string) bool { return announce.Matches(pattern, text) }

// newPubSubHook connects a state to the hub. It returns nil if the state is neither a Publisher nor an Invalidator.
func newPubSubHook(hub *announce.Hub, group uint64, state any) *announce.Source {
	if n, ok := state.(*numbered); ok {
		state = n.machine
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
