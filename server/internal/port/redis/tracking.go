package redis

import (
	"context"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
)

// tracking is the state of CLIENT TRACKING ON, for a service that reports its changes; see server.Invalidator. This file ties the
// commands of the connection to its tracker, and trackingoptions.go has the subcommands of CLIENT.
type tracking struct {
	trackingOptions
	tracker   *pubsub.Tracker
	isBroken  bool   // an invalidation has found the connection of redirect closed
	lastWrite uint64 // the index of the last write that is not settled
}

// invalidationChannel carries invalidations in version 2 of the protocol.
const invalidationChannel = "__redis__:invalidate"

// tracking returns nil while tracking is off.
func (c *connection) tracking() *tracking {
	if c.listener == nil {
		return nil
	}
	return c.listener.tracking
}

// interest returns what the tracker wants of the present command. A write may read too, as a transaction or a script does.
func (c *connection) interest(kind commands.Kind) pubsub.Interest {
	t, isMarked := c.tracking(), c.client.caching == cachingNext
	if t == nil {
		return pubsub.Interest{}
	}
	return pubsub.Interest{TracksReads: !t.isBroadcast && t.isOptIn == isMarked, IgnoresWrites: t.isNoLoop && kind == commands.Write}
}

// needsOwnCall reports whether the present command must not be held back: a block has one interest for all its parts.
func (c *connection) needsOwnCall(kind commands.Kind) bool {
	return c.listener != nil && (c.client.caching == cachingNext || c.interest(kind) != pubsub.Interest{})
}

// expect runs before a command starts.
func (c *connection) expect(command []byte, kind commands.Kind) {
	t := c.tracking()
	if t == nil {
		return
	}
	interest := c.interest(kind)
	if interest.TracksReads || t.isBroadcast {
		if err := c.listener.join(c.client.group); err != nil {
			c.distrustCache(err)
		}
	}
	if interest != (pubsub.Interest{}) {
		t.tracker.Expect(c.client.group.ID(), command, interest)
	}
}

// noteAnswer runs when a command has its outcome.
func (c *connection) noteAnswer(command []byte, kind commands.Kind, result node.Result, err error) {
	t := c.tracking()
	if t == nil || err != nil {
		return
	}
	if t.tracker.Answered(command, result.Index); kind == commands.Write {
		t.lastWrite = max(t.lastWrite, result.Index)
	}
}

// settle runs when no command is in flight any more. The leader may have answered a write that this node has not applied yet. settle
// waits for that, so that the keys which the write has read are tracked, and its invalidations are there before the reply leaves.
func (c *connection) settle(ctx context.Context) {
	if c.listener == nil {
		return
	}
	c.listener.caughtUp = nil
	t, g := c.tracking(), c.client.group
	if t == nil {
		return
	}
	if t.lastWrite > g.Applied() && t.tracker.IsInUse() {
		_, _ = g.Read(ctx, []byte(pubsub.ProbeQuery), node.AtLeast(t.lastWrite)) // Settle finds out what is missing
	}
	t.lastWrite = 0
	t.tracker.Settle()
}

// appendInvalidation sends an invalidation to the client, or passes it on. Like Redis, it drops one that the client cannot receive.
func (c *connection) appendInvalidation(d pubsub.Delivery) error {
	t, v := c.tracking(), c.client.version
	switch isOwn := d.Tracker != nil; {
	case isOwn && (t == nil || t.tracker != d.Tracker): // tracking was turned off
		return nil
	case isOwn && t.redirect != 0:
		return c.forward(d.Keys)
	case v == resp.V3:
		c.out = resp.AppendBulk(resp.AppendPush(c.out, 2), "invalidate")
	case !isOwn && c.isInSubscribedMode():
		c.out = resp.AppendBulk(c.appendPushHead(c.out, "message"), invalidationChannel)
	default:
		return nil
	}
	if d.Keys == nil {
		c.out = v.AppendNull(c.out)
	} else {
		c.out = appendBulks(c.out, d.Keys)
	}
	return c.flushIfLarge()
}

// forward passes an invalidation on to the connection of REDIRECT, after the replies that it may concern have left.
func (c *connection) forward(keys []string) error {
	t := c.tracking()
	if err := c.flush(); err != nil || c.pubsub.Forward(t.redirect, keys) {
		return err
	}
	if t.isBroken = true; c.client.version == resp.V3 {
		c.out = resp.AppendInt(resp.AppendBulk(resp.AppendPush(c.out, 2), "tracking-redir-broken"), t.redirect)
	}
	return nil
}
