// Package client talks to a Connect cluster over its binary protocol.
//
// A [Client] needs the client address of one member or more. It finds the leader by itself, keeps
// one connection to each node it uses, and sends requests of many goroutines over it without
// waiting for answers in between. Open one and share it.
//
// A request that was certainly not applied is retried until its context ends, on another node if that helps. A write
// whose connection broke after it was sent is not retried: it may have been applied, and only the caller knows whether
// applying it twice is safe. Its error matches [ErrUnknown]. A write in a [Session] is retried in that case too, and is
// applied once.
//
// A read can also be followed: see [Group.Stream].
package client
