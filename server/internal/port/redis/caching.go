package redis

import (
	"github.com/connectraft/connect/internal/protocol/resp"
)

// caching is the state of client-side caching. Redis tells a caching client when a key changes, and so does tracking.go. This file is for
// a service that does not report its changes. It follows each reply that the client would cache with an invalidation of everything, as
// Redis does when it has lost track. So such clients work, and cache nothing.
type caching uint8

const (
	notCaching  caching = iota
	mayCache            // the client announces each command whose reply it will cache
	cachingNext         // the client has announced the next command
)

const notOptIn = "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."

// clientTracking answers CLIENT TRACKING.
func (c *connection) clientTracking(dst []byte, args [][]byte) []byte {
	switch {
	case is(args[0], "off"):
		c.client.caching = notCaching
	case is(args[0], "on") && len(args) == 2 && is(args[1], "optin") && c.client.version == resp.V3:
		c.client.caching = mayCache
	default:
		return resp.AppendError(dst, "ERR this service does not track key changes: only OFF and ON OPTIN (with RESP3) are supported")
	}
	return resp.AppendOK(dst)
}

// clientCaching answers CLIENT CACHING.
func (c *connection) clientCaching(dst []byte, answer []byte) []byte {
	switch {
	case c.client.caching == notCaching || !is(answer, "yes"):
		return resp.AppendError(dst, notOptIn)
	}
	c.client.caching = cachingNext
	return resp.AppendOK(dst)
}

// invalidate ends the effect of CLIENT CACHING. Without tracking, it tells the client to drop the previous reply.
func (c *connection) invalidate() {
	if c.client.caching != cachingNext || c.transaction.isOpen {
		return
	}
	if c.client.caching = mayCache; c.tracking() != nil {
		return
	}
	c.reply(resp.V3.AppendNull(resp.AppendBulk(resp.AppendPush(nil, 2), "invalidate")))
}
