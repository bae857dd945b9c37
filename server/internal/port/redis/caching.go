package redis

import (
	"github.com/connectraft/connect/internal/protocol/resp"
)

// caching is a connection's client-side caching state.
//
// This file implements the fallback for services that do not report key changes; see tracking.go for those that do. Each cacheable
// reply is followed by an invalidation of all keys, so caching clients work correctly but cache nothing.
type caching uint8

const (
	notCaching  caching = iota
	mayCache            // the client opts in for each command
	cachingNext         // CLIENT CACHING applies to the next command
)

const notOptIn = "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."

func (c *clientState) clientTracking(dst []byte, args [][]byte) []byte {
	switch {
	case is(args[0], "off"):
		c.caching = notCaching
	case is(args[0], "on") && len(args) == 2 && is(args[1], "optin") && c.version == resp.V3:
		c.caching = mayCache
	default:
		return resp.AppendError(dst, "ERR this service does not track key changes: only OFF and ON OPTIN (with RESP3) are supported")
	}
	return resp.AppendOK(dst)
}

func (c *clientState) clientCaching(dst []byte, arg []byte) []byte {
	if c.caching == notCaching || !is(arg, "yes") {
		return resp.AppendError(dst, notOptIn)
	}
	c.caching = cachingNext
	return resp.AppendOK(dst)
}

// invalidate clears the effect of CLIENT CACHING. Without tracking, it also invalidates the previous reply.
func (c *connection) invalidate() {
	if c.client.caching != cachingNext || c.transaction.isOpen {
		return
	}
	if c.client.caching = mayCache; c.listener.tracking != nil {
		return
	}
	c.pipeline.reply(resp.V3.AppendNull(resp.AppendBulk(resp.AppendPush(nil, 2), "invalidate")))
}
