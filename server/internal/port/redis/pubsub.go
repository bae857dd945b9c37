package redis

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
	"github.com/connectraft/connect/statemachine"
)

// kindPrefixes holds the command name prefix for each kind of subscription. These commands require a server.Publisher.
var kindPrefixes = [...]string{pubsub.Channel: "", pubsub.Pattern: "p", pubsub.Shard: "s"}

func (t builtinTable) addPubSub() {
	for kind, noun := range [...]string{pubsub.Channel: "channel", pubsub.Pattern: "pattern", pubsub.Shard: "shardchannel"} {
		kind, prefix := pubsub.Kind(kind), kindPrefixes[kind]
		t[prefix+"subscribe"] = &builtin{
			Spec: declare(prefix+"subscribe", -2, noun+" ["+noun+" ...]", "Subscribes to messages published from now on."),
			handle: func(c *connection, dst []byte, argv [][]byte) []byte {
				return c.listener.subscribeTo(dst, kind, argv[1:])
			}}
		t[prefix+"unsubscribe"] = &builtin{
			Spec: declare(prefix+"unsubscribe", -1, "["+noun+" ...]",
				"Cancels the given subscriptions, or all of this type if none is given."),
			handle: func(c *connection, dst []byte, argv [][]byte) []byte {
				return c.listener.unsubscribeFrom(dst, kind, argv[1:])
			}}
	}
	t["pubsub"] = &builtin{Spec: declare("pubsub", -2, "subcommand [argument ...]", "Reports the subscriptions on all nodes."),
		handle: handlePubSub}
}

// count returns the number of subscriptions.
func (l *listener) count() int {
	return l.countOf(pubsub.Channel) + l.countOf(pubsub.Pattern) + l.countOf(pubsub.Shard)
}

// countOf returns the number of subscriptions of a kind.
func (l *listener) countOf(kind pubsub.Kind) int { return len(l.byName[kind]) }

// confirmationCount returns the count to report in a confirmation. Redis counts channels and patterns together, and shard channels
// separately.
func (l *listener) confirmationCount(kind pubsub.Kind) int {
	if kind == pubsub.Shard {
		return l.countOf(kind)
	}
	return l.countOf(pubsub.Channel) + l.countOf(pubsub.Pattern)
}

// subscribeTo implements SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE. It subscribes to all names or none.
func (l *listener) subscribeTo(dst []byte, kind pubsub.Kind, names [][]byte) []byte {
	l.listen()
	isInTransaction := len(dst) > 0 // in a transaction, dst holds the start of the EXEC reply
	if l.count() > 0 && l.group != l.client.group {
		return resp.AppendError(dst, "ERR all subscriptions of a connection must be in the same group; nothing was subscribed")
	}
	added, err := l.addSubscriptions(kind, names)
	switch {
	case err == nil:
	case isInTransaction, errors.Is(err, statemachine.ErrWatchLimit):
		l.stopIdleProbes()
		return resp.AppendError(dst, l.backend.Failure(err, commands.Read).Text)
	default: // libraries resubscribe after a disconnect, but not after an error; see push.go
		l.fail(err)
		l.closing = true
		return dst
	}
	if l.group = l.client.group; l.byName[kind] == nil {
		l.byName[kind] = map[string]*pubsub.Subscription{}
	}
	for _, name := range names {
		if len(added) > 0 && added[0].Name == string(name) {
			l.byName[kind][added[0].Name], added = added[0], added[1:]
		}
		dst = l.client.appendConfirmation(dst, kindPrefixes[kind]+"subscribe", string(name), l.confirmationCount(kind))
	}
	return dst
}

// addSubscriptions subscribes to the new names, in order. It first waits for this node to catch up, so that a lagging node does not
// deliver messages published before the subscription.
func (l *listener) addSubscriptions(kind pubsub.Kind, names [][]byte) ([]*pubsub.Subscription, error) {
	g := l.client.group
	var fresh []string
	isListed := map[string]bool{}
	for _, arg := range names {
		if name := string(arg); l.byName[kind][name] == nil && !isListed[name] {
			fresh, isListed[name] = append(fresh, name), true
		}
	}
	if len(fresh) == 0 {
		return nil, nil
	}
	if err := l.startProbe(g); err != nil {
		return nil, err
	}
	if l.caughtUp != g {
		ctx, cancel := context.WithTimeout(context.Background(), l.backend.ShortTimeout)
		defer cancel()
		if err := g.CatchUp(ctx); err != nil {
			return nil, err
		}
		l.caughtUp = g
	}
	return l.mailbox.Subscribe(g.ID(), kind, fresh)
}

// unsubscribeFrom implements the three forms of UNSUBSCRIBE. Like Redis, it also confirms names that were not subscribed.
func (l *listener) unsubscribeFrom(dst []byte, kind pubsub.Kind, names [][]byte) []byte {
	command := kindPrefixes[kind] + "unsubscribe"
	if l.countOf(kind) == 0 {
		return l.client.appendNoChange(dst, command, names, l.confirmationCount(kind))
	}
	if len(names) == 0 {
		for _, name := range slices.Sorted(maps.Keys(l.byName[kind])) {
			names = append(names, []byte(name))
		}
	}
	for _, name := range names {
		if s := l.byName[kind][string(name)]; s != nil {
			s.Cancel()
			delete(l.byName[kind], s.Name)
		}
		dst = l.client.appendConfirmation(dst, command, string(name), l.confirmationCount(kind))
	}
	l.stopIdleProbes()
	return dst
}

// receiversOf returns the number of local subscriptions that a PUBLISH or SPUBLISH will reach. It counts before the command starts,
// because a subscriber may unsubscribe as soon as it receives the message.
func (c *link) receiversOf(spec *commands.Spec, argv [][]byte) int {
	switch {
	case len(argv) < 2:
	case spec == c.publish:
		return c.pubsub.Receivers(c.client.group.ID(), pubsub.Channel, argv[1])
	case spec == c.shardPublish:
		return c.pubsub.Receivers(c.client.group.ID(), pubsub.Shard, argv[1])
	}
	return 0
}

// isPublished reports whether a response must be replaced by the number of receivers.
func (p *Protocol) isPublished(spec *commands.Spec, response []byte) bool {
	return (spec == p.publish || spec == p.shardPublish) && bytes.HasPrefix(response, []byte(":"))
}
