package redis

import (
	"errors"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/clientport"
	"github.com/connectraft/connect/server/internal/request/socket"
)

const (
	outBytesFlush = 256 << 10 // replies of this size are sent before the end of their batch
	outBytesKeep  = 64 << 10  // a larger buffer is dropped after a flush
)

// link is what all parts of a connection share: the socket, the client's settings and the unsent output. It refers to no part.
type link struct {
	*Protocol
	port   *clientport.Port
	conn   *socket.Duplex
	client clientState

	out         []byte        // replies that were not sent yet
	outKind     commands.Kind // selects the response budget that out is charged to
	mayProxy    bool          // check before the next batch whether another member has to serve the client
	closing     bool          // nothing more is read; never reset
	leftInStall bool          // the client closed its side while the process stalled; see clientport/stall.go
	isLate      bool          // a command of this batch got no answer in time
}

func (c *link) isConnected() bool { return !socket.PeerClosed(c.conn) }

// failure converts a node error to RESP form.
func (c *link) failure(err error, kind commands.Kind) error {
	c.mayProxy = c.mayProxy || errors.Is(err, node.ErrRefused)
	return errors.New(c.backend.Failure(err, kind).Text)
}

// flushIfFull bounds the memory of replies. If the write fails, the next flush fails too.
func (c *link) flushIfFull() {
	if len(c.out) < outBytesFlush {
		return
	}
	if err := c.flush(); err != nil {
		c.closing = true
	}
}

// flush sends the replies.
func (c *link) flush() error {
	if len(c.out) == 0 {
		return nil
	}
	if len(c.out) > outBytesKeep {
		defer c.backend.HoldResponse(c.outKind, len(c.out))()
	}
	err := c.conn.Send(c.out, c.backend.Config.Limits.RequestTimeout)
	c.out = c.out[:0]
	if cap(c.out) > outBytesKeep {
		c.out = nil
	}
	return err
}
