// Package frames speaks the binary protocol of package client on the client port. docs/internals/protocol.md describes it, and
// package wire encodes it.
//
// conn.go has the path of a request from its frame to its reply, follow.go has the reads that a client follows, and writer.go
// sends the frames of both.
package frames

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/backend"
	"github.com/connectraft/connect/server/internal/clientport"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/socket"
)

const (
	queuesMax         = 16       // per connection; groups that come later share theirs
	queueLength       = 1024     // requests of one queue that are started and not answered
	sessionChangesMax = 128      // sessions that are being opened or closed at a time
	repliesMax        = 64       // replies that wait for the writer
	writeBytes        = 64 << 10 // frames are collected up to this size into one write
	skipBytesMax      = 64 << 20 // an oversized frame is skipped up to this size; a larger one is a protocol error
)

// Protocol serves the binary protocol for one server.
type Protocol struct{ backend *backend.Backend }

var _ clientport.Protocol = (*Protocol)(nil)

// New makes the protocol for a server.
func New(b *backend.Backend) *Protocol { return &Protocol{b} }

// Serve answers a client until it leaves, breaks the protocol, or the server stops.
func (p *Protocol) Serve(client clientport.Client) { newConnection(p.backend, client).serve() }

// connection serves one client. Its own goroutine reads requests, starts them, and puts them in queues by group and
// kind. One goroutine for each queue waits for the answers in the order of the requests, so a slow read does not delay
// the replies to writes, nor one group those of another. One goroutine writes all replies.
//
// When a queue is full the reader stops reading, which slows the client down.
type connection struct {
	backend    *backend.Backend
	port       *clientport.Port
	conn       net.Conn
	in         *bufio.Reader
	queues     map[queueKey]chan *pendingCall // used by the reader only; the calls come from callPool
	waiters    sync.WaitGroup                 // one for each queue
	replies    chan outgoing
	inFlight   atomic.Int64 // requests in the queues
	readBudget readBudget
	mayProxy   atomic.Bool // check before the next request whether another member has to serve the client
	proxyConn  net.Conn    // that takes the connection over; nil = none
	login      loginState
	// subscribers is nil until the client follows a read.
	subscribers atomic.Pointer[subscribers]
	// hasDrainDeadline: the server is stopping, and drainingReader has set the last read deadline.
	hasDrainDeadline bool
}

// outgoing is a reply that waits for the writer. The writer releases its share of the read budget. The zero value only
// wakes the writer.
type outgoing struct {
	wire.Frame
	reserved int64
	written  chan struct{} // if not nil, the writer closes it when the frame is written
}

// pendingCall is a request that waits for its answer.
type pendingCall struct {
	commands.Admitted // of a command of the service
	id                uint64
	group             *node.Group
	kind              commands.Kind
	call              node.Call   // of a command
	session           *wire.Frame // a request to open or close a session; nil = a command
	started           time.Time
	reserved          int64 // of the read budget
}

// callPool recycles calls. The queues hold pointers, because a queue is long and usually almost empty.
var callPool = sync.Pool{New: func() any { return new(pendingCall) }}

// newConnection makes a connection that first reads the bytes that the port has read already.
func newConnection(b *backend.Backend, client clientport.Client) *connection {
	c := &connection{
		backend: b,
		port:    client.Port,
		conn:    client.Conn,
		queues:  make(map[queueKey]chan *pendingCall),
		replies: make(chan outgoing, repliesMax),
	}
	c.in = bufio.NewReader(io.MultiReader(bytes.NewReader(client.In.Unused()), drainingReader{c}))
	c.readBudget.init()
	c.mayProxy.Store(true)
	return c
}

func (c *connection) serve() {
	var writer sync.WaitGroup
	writer.Go(c.writeReplies)
	err := c.readRequests()
	for _, queue := range c.queues {
		close(queue)
	}
	c.waiters.Wait()
	close(c.replies)
	writer.Wait()
	if c.proxyConn != nil {
		in := socket.NewBuffer(c.backend.Memory)
		defer in.Release()
		c.port.Proxy(c.conn, c.proxyConn, in,
			io.MultiReader(bytes.NewReader(wire.AppendPreamble(nil)), c.in))
	}
	if err != nil {
		c.backend.Metrics.ProtocolErrors.Inc()
		c.backend.Logger.Warn("client connection closed", "client", c.conn.RemoteAddr(), "error", err)
	}
}

// readRequests starts requests until the connection ends or a member takes it over; an error means that the client
// broke the protocol.
func (c *connection) readRequests() error {
	if err := wire.ReadPreamble(c.in); err != nil {
		return protocolError(err)
	}
	limit := int(c.backend.Config.Limits.Command) + wire.Overhead
	for {
		if _, err := c.in.Peek(1); err != nil {
			return nil
		}
		if c.mayProxy.Load() {
			c.mayProxy.Store(false)
			if c.proxyConn = c.port.DialMember(); c.proxyConn != nil {
				if c.login.grant.User() != "" { // the member does not know the login, so the client has to reconnect
					c.port.CancelProxy(c.proxyConn)
					c.proxyConn = nil
				}
				return nil
			}
		}
		f, err := c.readFrame(c.sizeLimit(limit))
		if err != nil {
			return protocolError(err)
		}
		if f.Kind == wire.Reply {
			return wire.ErrFrame
		}
		if c.backend.Guard != nil && f.IsLogin() {
			if !c.logIn(f) {
				return nil
			}
			continue
		}
		if f.Kind == wire.Unfollow {
			c.subscribers.Load().cancel(f.ID)
			continue
		}
		if f.IsCanFollow() {
			c.replies <- outgoing{Frame: wire.Frame{ID: f.ID, Kind: wire.Reply, Leader: c.leaderIfLoggedIn()}}
			continue
		}
		if status, text := c.startRequest(f); status != wire.OK {
			if f.Group != wire.ProbeGroup {
				c.backend.Metrics.Refused.Inc()
			}
			c.replies <- outgoing{Frame: wire.Frame{ID: f.ID, Kind: wire.Reply, Status: status,
				Payload: []byte(text)}}
		}
	}
}

// readFrame reads the next request. A large frame has to arrive within the request timeout, because it holds memory
// that other clients need.
func (c *connection) readFrame(limit int) (wire.Frame, error) {
	header, err := c.in.Peek(wire.LengthBytes)
	if err != nil {
		return wire.Frame{}, err
	}
	length := int64(wire.Length(header))
	if length <= int64(min(limit, socket.LargeBytes)) || length > skipBytesMax {
		return wire.ReadFrame(c.in, limit) // which refuses the latter
	}
	due := time.Now().Add(c.backend.Config.Limits.RequestTimeout)
	if err := c.readUntil(due); err != nil {
		return wire.Frame{}, err
	}
	f, err := c.readLarge(length, limit)
	if err != nil {
		return wire.Frame{}, err
	}
	return f, c.readUntil(time.Time{})
}

// startRequest checks a request, starts it and queues it. It returns wire.OK, or the status and text of a refusal.
func (c *connection) startRequest(f wire.Frame) (wire.Status, string) {
	if status, text := c.checkLogin(&f); status != wire.OK {
		return status, text
	}
	if c.port.IsStopping() && f.Group != wire.ProbeGroup {
		closed := c.backend.Failure(node.ErrClosed, commands.Write)
		return closed.Status, closed.Text
	}
	switch f.Kind {
	case frameTooLarge:
		tooLarge := c.backend.Failure(node.ErrTooLarge, commands.Write)
		return tooLarge.Status, tooLarge.Text
	case frameNoMemory:
		return wire.Overloaded, socket.ErrNoMemory.Error()
	}
	group := c.backend.Group(f.Group)
	if group == nil {
		c.mayProxy.Store(true)
		if f.Kind == wire.Follow && c.backend.MayStart(f.Group) { // a subscriber takes NoGroup for final
			return wire.Behind, "BEHIND this node has not started the group yet; not applied, try another node"
		}
		return wire.NoGroup, backend.NoGroup(f.Group)
	}
	if needsLeader(f) && group.LeaderIsOverdue() {
		// The other members may have a leader that this node cannot reach. Waiting here would use up the client's time.
		return wire.NoLeader, "CLUSTERDOWN this node has no leader; not applied, try another node"
	}
	call := pendingCall{id: f.ID, group: group, started: time.Now()}
	kind := queueWrites
	switch f.Kind {
	case wire.Follow:
		return c.startWatch(group, &f)
	case wire.OpenSession, wire.CloseSession:
		if err := c.permit(commands.Write, "session"); err != nil {
			return wire.Refused, err.Error()
		}
		session := f // a copy, so that f does not escape to the heap for commands
		kind, call.session = queueSessions, &session
	case wire.Read:
		if isLocalRead(f) && group.BlockedBySnapshot() {
			return wire.Behind, "BEHIND this node is writing a snapshot; not applied, try another node"
		}
		kind, call.kind = queueReads+int(f.Level), commands.Read
		if isLocalRead(f) && f.Bound <= group.Applied() {
			kind = queueLocalReads
		}
	}
	if call.session == nil {
		if call.kind == commands.Write && !c.backend.Node.PeerCommandsKnown() && c.backend.Commands.AreTyped() {
			// Do not wait here: that would delay the answers to the client's liveness probes on this connection.
			return wire.NoLeader, "CLUSTERDOWN this node has just started and is waiting for other members; not applied, try again"
		}
		err := c.backend.CheckDatabaseLayout(group, call.kind)
		if err != nil {
			if errors.Is(err, node.ErrRefused) {
				c.mayProxy.Store(true)
			}
			failure := c.backend.Failure(err, call.kind)
			return failure.Status, failure.Text
		}
		call.Admitted, err = c.backend.Admit(f.Payload, call.kind, c.login.grant.User())
		if err == nil {
			err = c.permit(call.kind, call.Spec.Name)
		}
		if err != nil {
			return wire.Refused, err.Error()
		}
		f.Payload = call.Command
		if call.kind == commands.Read {
			call.reserved = c.readBudget.reserve()
		}
		call.call = start(group, f)
	}
	c.inFlight.Add(1)
	waiting := callPool.Get().(*pendingCall)
	*waiting = call
	c.queue(f.Group, kind) <- waiting
	return wire.OK, ""
}

// needsLeader reports whether a request can only be answered with the help of a leader.
func needsLeader(f wire.Frame) bool {
	return f.Kind != wire.Read || f.Level != wire.AtLeast && f.Level != wire.Stale
}

// start proposes a write or starts a read, and does not wait. On a follower the node forwards the write to the leader.
func start(g *node.Group, f wire.Frame) node.Call {
	switch {
	case f.Kind == wire.Read:
		return g.GoRead(f.Payload, readLevel(f.Level, f.Bound))
	case f.Session != 0:
		return g.GoSession(f.Session, f.Sequence, f.Acked, f.Payload)
	}
	return g.Go(f.Payload)
}

// queueKey names the queue for one kind of requests to a group.
type queueKey struct {
	group uint64 // 0 = all groups without a queue of their own
	kind  int
}

const (
	queueWrites     = 0
	queueSessions   = 1
	queueLocalReads = 2 // reads that this node can answer at once
	queueReads      = 3 // other reads; the read level is added
)

// queue returns the queue for a kind of requests to a group, and starts its goroutine on first use. Beyond queuesMax,
// new groups share their queues.
func (c *connection) queue(group uint64, kind int) chan<- *pendingCall {
	key := queueKey{max(group, 1), kind}
	queue := c.queues[key]
	if queue == nil && len(c.queues) >= queuesMax {
		key.group = 0
		queue = c.queues[key]
	}
	if queue == nil {
		queue = make(chan *pendingCall, queueLength)
		c.queues[key] = queue
		wait := c.awaitResponses
		if kind == queueSessions {
			wait = c.changeSessions
		}
		c.waiters.Go(func() { wait(queue) })
	}
	return queue
}

// awaitResponses waits for the calls of one queue in order, and passes the replies to the writer. Calls that started at
// about the same time share a context, because a context costs as much as the rest of a call.
func (c *connection) awaitResponses(calls <-chan *pendingCall) {
	timeout := c.backend.Config.Limits.RequestTimeout
	ctx, cancel := context.WithCancel(context.Background())
	var shared time.Time
	for waiting := range calls {
		call := *waiting
		*waiting = pendingCall{}
		callPool.Put(waiting)
		if call.started.Sub(shared) > timeout/100 {
			cancel()
			shared = call.started
			ctx, cancel = context.WithDeadline(context.Background(), shared.Add(timeout))
		}
		result, err := call.call.Wait(ctx)
		c.backend.Observe(call.group, call.Spec, call.kind, err, time.Since(call.started))
		if call.kind == commands.Read {
			c.readBudget.recordAnswer(len(result.Answer), call.reserved)
		}
		c.send(outgoing{Frame: c.reply(call, result, err), reserved: call.reserved}, call.kind)
		c.inFlight.Add(-1)
	}
	cancel()
}

// send passes a reply to the writer. It waits until a large one is written, so that a slow client holds only one for each queue.
func (c *connection) send(reply outgoing, kind commands.Kind) {
	if len(reply.Payload) < writeBytes {
		c.replies <- reply
		return
	}
	defer c.backend.HoldResponse(kind, len(reply.Payload))()
	reply.written = make(chan struct{})
	c.replies <- reply
	<-reply.written
}

// reply makes the frame for the outcome of a call.
func (c *connection) reply(call pendingCall, result node.Result, err error) wire.Frame {
	f := wire.Frame{ID: call.id, Kind: wire.Reply, Index: result.Index, Payload: result.Answer,
		Leader: c.backend.LeaderHint(call.group)}
	if err == nil {
		f.Payload = call.Answer(f.Payload)
		return f
	}
	if errors.Is(err, node.ErrRefused) {
		c.mayProxy.Store(true)
	}
	failure := c.backend.Failure(err, call.kind)
	f.Status, f.Payload = failure.Status, []byte(failure.Text)
	return f
}

// writer sends all frames of a connection. After an error it closes the connection, which stops the reader, and discards
// further replies so that their senders do not block.
type writer struct {
	*connection
	out    []byte // frames that are not written yet
	failed bool
}

// writeReplies runs the writer until c.replies is closed.
func (c *connection) writeReplies() {
	w := writer{connection: c}
	for f := range c.replies {
		w.sendReplies(f)
		if s := c.subscribers.Load(); s != nil {
			w.runWithWatches(s)
			return
		}
	}
}

// sendReplies sends a reply, and those that are waiting, in one write.
func (w *writer) sendReplies(f outgoing) {
	var reserved int64
	for more := true; more; {
		if f.Kind == wire.Reply {
			w.out = wire.AppendFrame(w.out, f.Frame)
			reserved += f.reserved
		}
		if f.written != nil {
			defer close(f.written)
		}
		if len(w.out) >= writeBytes {
			break
		}
		select {
		case f, more = <-w.replies:
		default:
			more = false
		}
	}
	w.flush()
	w.readBudget.release(reserved)
}

func (w *writer) flush() {
	w.write(w.out)
	if w.out = w.out[:0]; cap(w.out) > 2*writeBytes {
		w.out = nil
	}
}

func (w *writer) write(b []byte) {
	if len(b) > 0 && !w.failed && socket.Write(w.conn, b, w.backend.Config.Limits.RequestTimeout) != nil {
		w.failed = true
		_ = w.conn.Close()
	}
}

// protocolError returns err if the client broke the protocol, and nil if the connection just ended.
func protocolError(err error) error {
	_, isSize := errors.AsType[*wire.SizeError](err)
	for _, fault := range []error{wire.ErrPreamble, wire.ErrChecksum, wire.ErrFrame} {
		if isSize || errors.Is(err, fault) {
			return err
		}
	}
	return nil
}
