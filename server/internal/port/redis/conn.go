package redis

import (
	"errors"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/clientport"
	"github.com/connectraft/connect/server/internal/port/redis/databases"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/socket"
)

const (
	outBytesFlush = 256 << 10 // replies of this size are sent before the end of their batch
	outBytesKeep  = 64 << 10  // a larger buffer is dropped after a flush

	// stuckWrite is after how long a client is taken to be still sending its pipeline. A long pipeline usually waits for it once.
	stuckWrite = 200 * time.Millisecond
)

// connection serves one client on one goroutine. The commands that the client has pipelined are one batch: they are
// started before the first answer is awaited, and their replies leave in one write.
type connection struct {
	*Protocol
	port   *clientport.Port
	conn   *socket.Duplex
	in     *socket.Buffer
	parser resp.Parser

	client      clientState
	transaction transaction
	pipeline    pipeline
	databases   databases.Set // as of the last time that the connection had to ask
	presence    callerState

	subscriptions *subscriptions // nil = it follows no reads
	listener      *listener      // nil = it hears no announcements

	listing     clientEntry // what other clients see of this one
	lastCommand *commands.Spec

	attempts int // to authenticate, with a wrong password
	expiry   auth.ExpiryTimer

	out         []byte // replies that were not sent yet
	mayProxy    bool   // check before the next batch whether another member has to serve the client
	closing     bool   // nothing more is read
	leftInStall bool   // the client closed its side while the process stalled; see clientport/stall.go
	hasDeadline bool   // reading has a deadline

	clientCheck *time.Ticker // ticks while writes are awaited; nil until the first write
	isLate      bool         // a command of this batch got no answer in time
}

func (p *Protocol) newConn(client clientport.Client) *connection {
	return &connection{Protocol: p, port: client.Port, conn: socket.NewDuplex(client.Conn, &p.readAhead), in: client.In, mayProxy: true,
		listing: clientEntry{id: client.ID, conn: client.Conn},
		client:  newClientState(p.backend, client.ID), pipeline: pipeline{reads: windowInitial, writes: windowInitial},
		parser: resp.NewParser(backend.CommandBytes(p.backend.Config))}
}

// serve answers commands until the client leaves, breaks the protocol, or the server stops.
func (c *connection) serve() {
	defer c.notifyDisconnect()
	defer c.conn.Release()
	defer c.expiry.Stop()
	if c.backend.Auth == nil {
		c.allowLongPipelines()
	}
	c.publishInfo()
	c.clients.add(&c.listing)
	defer c.clients.remove(&c.listing)
	defer c.transaction.end(c)
	defer c.closeSubscriptions()
	defer c.closeListener()
	for {
		if c.mayProxy {
			c.mayProxy = false
			if c.tryProxy() {
				return
			}
		}
		c.leftInStall = c.leftInStall || c.port.RecentlyStalled() && !c.isConnected()
		c.deliver()
		c.answerBatch()
		c.deliver()
		c.publishInfo()
		if err := c.flush(); err != nil {
			return
		}
		if c.closing {
			c.port.Linger(c.conn)
			return
		}
		err := c.receive()
		if err == socket.ErrNoMemory && c.parser.Skip(err) {
			continue
		}
		if err == socket.ErrNoMemory {
			c.closeWithError(err)
			continue
		}
		if err != nil {
			return
		}
	}
}

// allowLongPipelines lets the client send more than the buffers of the kernel hold before it reads. That takes shared memory, so on a
// server with users the client has to authenticate first.
func (c *connection) allowLongPipelines() {
	c.conn.ReadAheadAfter(min(stuckWrite, c.backend.Config.Limits.RequestTimeout/2))
}

// tryProxy lets another member serve the client if this node cannot (see clientport/proxy.go), and reports whether the
// connection is finished. The member does not know the client's settings, so a client that has changed any is
// disconnected.
func (c *connection) tryProxy() bool {
	member := c.port.DialMember()
	if member == nil {
		return false
	}
	if c.client.isInitial(c.backend) && c.transaction.isUnused() && c.presence.id == "" && c.pushState() == nil {
		c.port.Proxy(c.conn, member, c.in, c.conn)
		return true
	}
	c.port.CancelProxy(member)
	return true
}

// receive waits for more input. A large command has to arrive within the request timeout, because it holds memory that
// other clients need.
func (c *connection) receive() error {
	var err error
	switch isLarge := c.in.IsLarge(); {
	case isLarge && !c.in.HasDeadline:
		c.in.HasDeadline, c.hasDeadline = true, true
		due := time.Now().Add(c.backend.Config.Limits.RequestTimeout)
		err = c.port.ReadUntil(c.conn, due)
	case !isLarge && c.hasDeadline:
		c.hasDeadline = false
		err = c.port.ReadUntil(c.conn, time.Time{})
	}
	if err != nil {
		return err
	}
	if c.pushState() != nil {
		return c.fillAndPush()
	}
	return c.in.Fill(c.conn)
}

// closeWithError makes err the last reply.
func (c *connection) closeWithError(err error) {
	c.backend.Metrics.ProtocolErrors.Inc()
	c.closing = true
	c.reply(resp.AppendError(nil, err.Error()))
}

// answerBatch answers every complete command in the buffer.
func (c *connection) answerBatch() {
	count := int64(0)
	c.isLate = false
	for !c.closing {
		c.limitSize()
		words, size, err := c.parser.Next(c.in.Unread())
		if _, isFatal := errors.AsType[resp.ProtocolError](err); isFatal {
			c.closeWithError(err)
			break
		}
		if size == 0 {
			break
		}
		switch {
		case err != nil:
			c.refuseSkipped(err)
		case len(words) > 0:
			count++
			keeps := c.client.caching == cachingNext && !is(words[0], "client") // as in Redis, CLIENT is not the next command
			if c.dispatch(words); keeps {
				c.invalidate()
			}
		}
		c.in.Use(size)
	}
	c.backend.Metrics.Processed.Add(count)
	c.parser.Forget()
	c.awaitReplies()
}

// refuseSkipped answers a command that the parser has skipped.
func (c *connection) refuseSkipped(err error) {
	text := err.Error()
	switch {
	case c.isAnonymous():
		text = auth.ErrNoAuth.Error()
	case err == resp.ErrTooLarge:
		text = c.backend.Failure(node.ErrTooLarge, commands.Write).Text
	}
	c.transaction.abort(c)
	c.refuse(text)
}

func (c *connection) refuse(text string) {
	c.backend.Metrics.Refused.Inc()
	c.reply(resp.AppendError(nil, text))
}

// reply queues a finished reply after the calls in flight. It also bounds the queue and the unsent bytes, because a
// command of two bytes may have a reply of dozens.
func (c *connection) reply(reply []byte) {
	c.startBuffered()
	if len(c.pipeline.calls) == windowCommands || len(reply) > outBytesKeep {
		c.awaitReplies()
	}
	if len(c.pipeline.calls) == 0 {
		c.out = append(c.out, reply...)
		c.flushIfFull()
		return
	}
	c.pipeline.calls = append(c.pipeline.calls, pendingReply{reply: reply})
}

// flushIfFull bounds the memory of replies. If the write fails, the next flush fails too.
func (c *connection) flushIfFull() {
	if len(c.out) < outBytesFlush {
		return
	}
	if err := c.flush(); err != nil {
		c.closing = true
	}
}

// flush sends the replies.
func (c *connection) flush() error {
	if len(c.out) == 0 {
		return nil
	}
	if len(c.out) > outBytesKeep {
		defer c.backend.HoldResponse(c.pipeline.kind, len(c.out))()
	}
	err := c.conn.Send(c.out, c.backend.Config.Limits.RequestTimeout)
	c.out = c.out[:0]
	if cap(c.out) > outBytesKeep {
		c.out = nil
	}
	return err
}
