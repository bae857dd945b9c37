package redis

import (
	"github.com/connectraft/connect/internal/protocol/resp"
)

// caching is how far a client keeps answers itself. Redis tells such a client when a key has changed; this server does
// not know. Instead it tells the client directly after each answer that it would keep to forget everything, as Redis
// does when it has lost track. So such clients work, and keep nothing.
type caching uint8

const (
	notCaching  caching = iota
	mayCache            // it says before each command whose answer it keeps
	cachingNext         // it has said so
)

// clientTracking takes CLIENT TRACKING.
func (c *connection) clientTracking(dst []byte, args [][]byte) []byte {
	switch {
	case is(args[0], "off"):
		c.client.caching = notCaching
	case is(args[0], "on") && len(args) == 2 && is(args[1], "optin") && c.client.version == resp.V3:
		c.client.caching = mayCache
	default:
		return resp.AppendError(dst, "ERR changes of keys are not tracked: only OFF and, in version 3 of the protocol, "+
			"ON OPTIN are supported")
	}
	return resp.AppendOK(dst)
}

// clientCaching takes CLIENT CACHING.
func (c *connection) clientCaching(dst []byte, answer []byte) []byte {
	switch {
	case c.client.caching == notCaching || !is(answer, "yes"):
		return resp.AppendError(dst, "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	}
	c.client.caching = cachingNext
	return resp.AppendOK(dst)
}

// invalidate tells the client to forget the answer to the command before, if it was about to keep it.
func (c *connection) invalidate() {
	if c.client.caching != cachingNext || c.transaction.isOpen {
		return
	}
	c.client.caching = mayCache
	c.reply(resp.V3.AppendNull(resp.AppendBulk(resp.AppendPush(nil, 2), "invalidate")))
}
