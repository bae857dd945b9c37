package redis

import (
	"context"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
)

// tracking is the state of CLIENT TRACKING ON for a service that reports key changes; see server.Invalidator. The CLIENT
// subcommands are in trackingoptions.go.
type tracking struct {
	trackingOptions
	tracker   *pubsub.Tracker
	isBroken  bool   // the REDIRECT target has disconnected
	lastWrite uint64 // index of the last write since settle
}

// invalidationChannel carries invalidations in RESP2.
const invalidationChannel = "__redis__:invalidate"

func (c *connection) tracking() *tracking {
	if c.listener == nil {
		return nil
	}
	return c.listener.tracking
}

// interest returns the tracking mode for the current command. Writes such as transactions and scripts may also read keys.
func (c *connection) interest(kind commands.Kind) pubsub.Interest {
	t, isMarked := c.tracking(), c.client.caching == cachingNext
	if t == nil {
		return pubsub.Interest{}
	}
	return pubsub.Interest{TracksReads: !t.isBroadcast && t.isOptIn == isMarked, IgnoresWrites: t.isNoLoop && kind == commands.Write}
}

// needsOwnCall reports whether the current command must not be batched, because a transaction has a single tracking mode.
func (c *connection) needsOwnCall(kind commands.Kind) bool {
	return c.listener != nil && (c.client.caching == cachingNext || c.interest(kind) != pubsub.Interest{})
}

// expect registers a command with the tracker before it starts.
func (c *connection) expect(command []byte, kind commands.Kind) {
	t := c.tracking()
	if t == nil {
		return
	}
	interest := c.interest(kind)
	if interest.TracksReads || t.isBroadcast {
		if err := c.listener.startProbe(c.client.group); err != nil {
			c.invalidateCache(err)
		}
	}
	if interest != (pubsub.Interest{}) {
		t.tracker.Expect(c.client.group.ID(), command, interest)
	}
}

// trackResult reports a completed command to the tracker.
func (c *connection) trackResult(command []byte, kind commands.Kind, result node.Result, err error) {
	t := c.tracking()
	if t == nil || err != nil {
		return
	}
	if t.tracker.Completed(command, result.Index); kind == commands.Write {
		t.lastWrite = max(t.lastWrite, result.Index)
	}
}

// settle reconciles the tracker once no command is in flight. The leader may acknowledge a write before this node applies it.
// settle waits for the local apply, so that the write's keys are tracked and its invalidations are queued before the reply is sent.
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
		_, _ = g.Read(ctx, []byte(pubsub.ProbeQuery), node.AtLeast(t.lastWrite)) // on failure, Settle detects any missed command
	}
	t.lastWrite = 0
	t.tracker.Settle()
}

// appendInvalidation sends or forwards an invalidation. Like Redis, it drops one that the client cannot receive.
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

// forward sends an invalidation to the REDIRECT target, after flushing the replies that it may invalidate.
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
