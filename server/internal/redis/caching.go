package redis

import (
	"github.com/connectraft/connect/internal/protocol/resp"
)

// caching is the state of client-side caching. Redis tells a caching client when a key changes, but this server does
// not track keys. Instead it follows each reply that the client would cache with an invalidation of everything, as
// Redis does when it has lost track. So such clients work, and cache nothing.
type caching uint8

const (
	notCaching  caching = iota
	mayCache            // the client announces each command whose reply it will cache
	cachingNext         // the client has announced the next command
)

// clientTracking answers CLIENT TRACKING.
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

// clientCaching answers CLIENT CACHING.
func (c *connection) clientCaching(dst []byte, answer []byte) []byte {
	switch {
	case c.client.caching == notCaching || !is(answer, "yes"):
		return resp.AppendError(dst, "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	}
	c.client.caching = cachingNext
	return resp.AppendOK(dst)
}

// invalidate tells the client to drop the previous reply, if it was about to cache it.
func (c *connection) invalidate() {
	if c.client.caching != cachingNext || c.transaction.isOpen {
		return
	}
	c.client.caching = mayCache
	c.reply(resp.V3.AppendNull(resp.AppendBulk(resp.AppendPush(nil, 2), "invalidate")))
}
