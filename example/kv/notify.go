package main

import "github.com/connectraft/connect/server"

var (
	_ server.Publisher   = (*store)(nil)
	_ server.Invalidator = (*store)(nil)
)

// notifier delivers pub/sub messages and cache invalidations to this node's clients. It is not replicated.
type notifier struct {
	channels server.Channels
	tracking server.Tracking
	opened   []openedCollection // opened for writing by the current command; only recorded while tracking is active
}

// openedCollection is a collection that a command may modify in place, with its change count before the command.
type openedCollection struct {
	key     string
	meta    *collectionMeta
	changes uint64
}

// invalidateModified sends invalidations for the collections that the command modified in place.
func (c *notifier) invalidateModified() {
	for _, o := range c.opened {
		if o.meta.changes != o.changes {
			c.tracking.Changed(o.key)
		}
	}
	c.opened = nil
}

// SetChannels implements server.Publisher.
func (s *store) SetChannels(c server.Channels) { s.channels = c }

// SetTracking implements server.Invalidator.
func (s *store) SetTracking(t server.Tracking) { s.tracking = t }

// Subscriber counts differ between nodes, so these commands return 0. The node that serves the client substitutes its local count.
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
