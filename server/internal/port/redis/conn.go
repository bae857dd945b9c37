package redis

import (
	"errors"
	"regexp"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/clientport"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/socket"
)

// stuckWrite is after how long a client is taken to be still sending its pipeline. A long pipeline usually waits for it once.
const stuckWrite = 200 * time.Millisecond

// connection serves one client on one goroutine. The commands that the client has pipelined are one batch: they are
// started before the first answer is awaited, and their replies leave in one write.
//
// connection reads the input and dispatches each command to its parts, which are used only on that goroutine.
type connection struct {
	*link
	in          *socket.Buffer
	parser      resp.Parser
	hasDeadline bool // reading has a deadline
	hasCommand  bool // the client has sent its first command

	pipeline      pipeline
	transaction   transaction
	selector      selector
	subscriptions subscriptions
	listener      listener

	arena       []byte // commands are encoded into its spare capacity
	presence    callerState
	listing     clientEntry // what other clients see of this one
	lastCommand *commands.Spec

	attempts int // to authenticate, with a wrong password
	expiry   auth.ExpiryTimer
}

func (p *Protocol) newConn(client clientport.Client) *connection {
	l := &link{Protocol: p, port: client.Port, conn: socket.NewDuplex(client.Conn, &p.readAhead), mayProxy: true,
		client: newClientState(p.backend, client.ID)}
	c := &connection{link: l, in: client.In, listing: clientEntry{id: client.ID, conn: client.Conn},
		parser: resp.NewParser(backend.CommandBytes(p.backend.Config))}
	c.transaction.link, c.selector.link, c.subscriptions.link, c.listener.link = l, l, l, l
	c.pipeline = pipeline{link: l, listener: &c.listener, reads: windowInitial, writes: windowInitial,
		runBuiltin: func(b *builtin, dst []byte, argv [][]byte) []byte { return b.handle(c, dst, argv) }}
	return c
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
	defer c.transaction.end()
	defer c.subscriptions.close()
	defer c.listener.close()
	for {
		if c.mayProxy {
			c.mayProxy = false
			if c.tryProxy() {
				return
			}
		}
		c.leftInStall = c.leftInStall || c.port.RecentlyStalled() && !c.isConnected()
		c.listener.deliver()
		c.answerBatch()
		c.listener.deliver()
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
	c.pipeline.reply(resp.AppendError(nil, err.Error()))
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
		case !c.hasCommand && httpRequestLine.Match(c.in.Unread()[:size]):
			c.closeWithError(errHTTP)
		case len(words) > 0:
			count++
			c.hasCommand = true
			keeps := c.client.caching == cachingNext && !is(words[0], "client") // as in Redis, CLIENT is not the next command
			if c.dispatch(words); keeps {
				c.invalidate()
			}
		}
		c.in.Use(size)
	}
	c.backend.Metrics.Processed.Add(count)
	c.parser.Forget()
	c.pipeline.awaitReplies()
}

const errHTTP = resp.ProtocolError("this port does not serve HTTP")

// httpRequestLine matches what any web page can make a browser send, followed by commands in the
// body. It applies to the raw line, because quotes can join the words of an inline command.
var httpRequestLine = regexp.MustCompile(`^\S+ /\S* HTTP/`)

// refuseSkipped answers a command that the parser has skipped.
func (c *connection) refuseSkipped(err error) {
	text := err.Error()
	switch {
	case c.isAnonymous():
		text = auth.ErrNoAuth.Error()
	case err == resp.ErrTooLarge:
		text = c.backend.Failure(node.ErrTooLarge, commands.Write).Text
	}
	c.transaction.abort()
	c.pipeline.refuse(text)
}
