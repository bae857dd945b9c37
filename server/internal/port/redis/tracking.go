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

// interest returns the tracking mode for the current command. Writes such as transactions and scripts may also read keys.
func (l *listener) interest(kind commands.Kind) pubsub.Interest {
	t, isMarked := l.tracking, l.client.caching == cachingNext
	if t == nil {
		return pubsub.Interest{}
	}
	return pubsub.Interest{TracksReads: !t.isBroadcast && t.isOptIn == isMarked, IgnoresWrites: t.isNoLoop && kind == commands.Write}
}

// needsOwnCall reports whether the current command must not be batched, because a transaction has a single tracking mode.
func (l *listener) needsOwnCall(kind commands.Kind) bool {
	return l.isOpen() && (l.client.caching == cachingNext || l.interest(kind) != pubsub.Interest{})
}

// expect registers a command with the tracker before it starts.
func (l *listener) expect(command []byte, kind commands.Kind) {
	t := l.tracking
	if t == nil {
		return
	}
	interest := l.interest(kind)
	if interest.TracksReads || t.isBroadcast {
		if err := l.startProbe(l.client.group); err != nil {
			l.invalidateCache(err)
		}
	}
	if interest != (pubsub.Interest{}) {
		t.tracker.Expect(l.client.group.ID(), command, interest)
	}
}

// trackResult reports a completed command to the tracker.
func (l *listener) trackResult(command []byte, kind commands.Kind, result node.Result, err error) {
	t := l.tracking
	if t == nil || err != nil {
		return
	}
	if t.tracker.Completed(command, result.Index); kind == commands.Write {
		t.lastWrite = max(t.lastWrite, result.Index)
	}
}

// settle reconciles the tracker once no command is in flight. The leader may acknowledge a write before this node applies it.
// settle waits for the local apply, so that the write's keys are tracked and its invalidations are queued before the reply is sent.
func (l *listener) settle(ctx context.Context) {
	l.caughtUp = nil
	t, g := l.tracking, l.client.group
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
func (l *listener) appendInvalidation(d pubsub.Delivery) error {
	t, v := l.tracking, l.client.version
	switch isOwn := d.Tracker != nil; {
	case isOwn && (t == nil || t.tracker != d.Tracker): // tracking was turned off
		return nil
	case isOwn && t.redirect != 0:
		return l.forward(d.Keys)
	case v == resp.V3:
		l.out = resp.AppendBulk(resp.AppendPush(l.out, 2), "invalidate")
	case !isOwn && l.count() > 0: // a RESP2 client in subscribed mode
		l.out = resp.AppendBulk(l.client.appendPushHead(l.out, "message"), invalidationChannel)
	default:
		return nil
	}
	if d.Keys == nil {
		l.out = v.AppendNull(l.out)
	} else {
		l.out = appendBulks(l.out, d.Keys)
	}
	return l.flushIfLarge()
}

// forward sends an invalidation to the REDIRECT target, after flushing the replies that it may invalidate.
func (l *listener) forward(keys []string) error {
	t := l.tracking
	if err := l.flush(); err != nil || l.pubsub.Forward(t.redirect, keys) {
		return err
	}
	if t.isBroken = true; l.client.version == resp.V3 {
		l.out = resp.AppendInt(resp.AppendBulk(resp.AppendPush(l.out, 2), "tracking-redir-broken"), t.redirect)
	}
	return nil
}
