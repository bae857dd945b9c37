package main

import "github.com/connectraft/connect/server"

var (
	_ server.Publisher   = (*store)(nil)
	_ server.Invalidator = (*store)(nil)
)

// clients is the way to the clients of this node. It is no part of the state.
type clients struct {
	channels server.Channels
	tracking server.Tracking
	opened   []opened // by the present command, while clients track keys
}

// opened is a collection that a command may change in place, with its count of changes before.
type opened struct {
	key     string
	past    *history
	changes uint64
}

// reportOpened reports the collections that the command has changed in place.
func (c *clients) reportOpened() {
	for _, o := range c.opened {
		if o.past.changes != o.changes {
			c.tracking.Changed(o.key)
		}
	}
	c.opened = nil
}

// SetChannels lets the store publish.
func (s *store) SetChannels(c server.Channels) { s.channels = c }

// SetTracking lets the store tell caching clients of changes.
func (s *store) SetTracking(t server.Tracking) { s.tracking = t }

// Nodes have different subscribers, so these answer 0. The node of a Redis client puts its own count in that place.
var publishCommands = []command{
	write("publish channel message", func(r *request) (any, error) {
		r.channels.Publish(r.Bytes(0), r.Bytes(1))
		return 0, nil
	}),
	write("spublish shardchannel message", func(r *request) (any, error) {
		r.channels.PublishToShard(r.Bytes(0), r.Bytes(1))
		return 0, nil
	}),
}

func matches(pattern, text string) bool { return server.MatchGlob(pattern, text) }
