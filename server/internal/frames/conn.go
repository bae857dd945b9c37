// Package frames speaks the binary protocol of package client on the client port. docs/internals/protocol.md describes it, and
// package wire encodes it.
//
// conn.go has the path of a request from its frame to its reply.
package frames

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"os"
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
	frameLines     = 16       // lines of requests of which groups have their own; see frameConn
	frameWindow    = 1024     // requests of one line that are started and not answered
	frameSessions  = 128      // that are opened or closed at a time
	frameReplies   = 64       // replies that wait for the writer
	frameBufferMax = 64 << 10 // replies are collected up to this size into one write
	frameSkipMax   = 64 << 20 // a frame beyond the limit is refused up to this size; a larger one is no frame
)

// Protocol serves the binary protocol for one server.
type Protocol struct{ backend *backend.Backend }

var _ clientport.Protocol = (*Protocol)(nil)

// New makes the protocol for a server.
func New(b *backend.Backend) *Protocol { return &Protocol{b} }

// Serve answers a client until it leaves, breaks the protocol, or the server stops.
func (p *Protocol) Serve(client clientport.Client) { newFrameConn(p.backend, client).serve() }

// frameConn serves one connection of the binary protocol. Its own goroutine reads requests and
// starts them. They stand in lines, by group and by what they wait for, and one goroutine for each
// line that is in use waits for its requests in the order in which they were started: a slow read
// does not hold up the replies to writes, nor one group those of another. One goroutine writes.
// When a line is full the reader stops reading, which is how a client is slowed down.
type frameConn struct {
	backend *backend.Backend
	port    *clientport.Port
	conn    net.Conn
	in      *bufio.Reader
	lines   map[lineKey]chan *frameCall // the reader's; of frameCalls
	waiters sync.WaitGroup              // one for each line
	replies chan frameReply
	owed    atomic.Int64 // requests in the lines
	answers answerRoom
	refused atomic.Bool // as in respConn
	member  net.Conn    // takes the connection over; nil = none does
	login   frameLogin
	// isEnding: the server is stopping, and lastRequests has set the last read deadline.
	isEnding bool
}

// frameReply is a reply on its way, with the room that it gives back once it is written.
type frameReply struct {
	wire.Frame
	room int64
}

// frameCall is one request on its way.
type frameCall struct {
	commands.Admitted // of a command of the service
	id                uint64
	group             *node.Group
	kind              commands.Kind
	call              node.Call   // of a command of the service, which was started
	session           *wire.Frame // opens or closes a session, when its turn comes; nil = it is a command
	started           time.Time
	room              int64 // of a read, for its answer
}

// frameCalls has the memory of calls that have ended. A line is long, and most have few calls: they are not a part of it.
var frameCalls = sync.Pool{New: func() any { return new(frameCall) }}

// newFrameConn makes a connection of which the bytes first were read already.
func newFrameConn(b *backend.Backend, client clientport.Client) *frameConn {
	c := &frameConn{
		backend: b,
		port:    client.Port,
		conn:    client.Conn,
		lines:   make(map[lineKey]chan *frameCall),
		replies: make(chan frameReply, frameReplies),
	}
	c.in = bufio.NewReader(io.MultiReader(bytes.NewReader(client.In.Unused()), lastRequests{c}))
	c.answers.init()
	c.refused.Store(true)
	return c
}

// lastRequests reads from the connection. When the server stops, it reads on for socket.LastRequestsTime, and for as long as answers are
// owed, so that requests in transit are refused. Without an answer, the client could not tell whether they were applied.
type lastRequests struct{ *frameConn }

func (r lastRequests) Read(b []byte) (int, error) {
	n, err := r.conn.Read(b)
	for errors.Is(err, os.ErrDeadlineExceeded) && r.port.IsStopping() && (!r.isEnding || r.owed.Load() > 0) {
		r.isEnding = true
		if err := r.conn.SetReadDeadline(r.port.LastDeadline()); err != nil || n > 0 {
			return n, err
		}
		n, err = r.conn.Read(b)
	}
	return n, err
}

func (c *frameConn) serve() {
	var writer sync.WaitGroup
	writer.Go(c.write)
	err := c.read()
	for _, line := range c.lines {
		close(line)
	}
	c.waiters.Wait()
	close(c.replies)
	writer.Wait()
	if c.member != nil {
		in := socket.NewBuffer(c.backend.Memory)
		defer in.Release()
		c.port.Proxy(c.conn, c.member, in,
			io.MultiReader(bytes.NewReader(wire.AppendPreamble(nil)), c.in))
	}
	if err != nil {
		c.backend.Metrics.ProtocolErrors.Inc()
		c.backend.Logger.Warn("client connection closed", "client", c.conn.RemoteAddr(), "error", err)
	}
}

// read starts requests until the connection ends or a member takes it over; an error means that the client
// broke the protocol.
func (c *frameConn) read() error {
	if err := wire.ReadPreamble(c.in); err != nil {
		return protocolFault(err)
	}
	limit := int(c.backend.Config.Limits.Command) + wire.Overhead
	for {
		if _, err := c.in.Peek(1); err != nil {
			return nil
		}
		if c.refused.Load() {
			c.refused.Store(false)
			if c.member = c.port.DialMember(); c.member != nil {
				if c.login.grant.User() != "" { // the member does not know: the client has to connect again
					c.port.CancelProxy(c.member)
					c.member = nil
				}
				return nil
			}
		}
		f, err := c.readFrame(c.limit(limit))
		if err != nil {
			return protocolFault(err)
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
		if status, text := c.request(f); status != wire.OK {
			if f.Group != wire.ProbeGroup {
				c.backend.Metrics.Refused.Inc()
			}
			c.replies <- frameReply{Frame: wire.Frame{ID: f.ID, Kind: wire.Reply, Status: status,
				Payload: []byte(text)}}
		}
	}
}

// request starts one request, or says why not.
func (c *frameConn) request(f wire.Frame) (wire.Status, string) {
	if status, text := c.meet(&f); status != wire.OK {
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
		c.refused.Store(true)
		return wire.NoGroup, backend.NoGroup(f.Group)
	}
	if needsLeader(f) && group.LeaderIsOverdue() {
		// The other members may have a leader that this node cannot reach. Waiting here would use up the client's time.
		return wire.NoLeader, "CLUSTERDOWN this node has no leader; not applied, ask another node"
	}
	call := frameCall{id: f.ID, group: group, started: time.Now()}
	line := lineWrites
	switch f.Kind {
	case wire.OpenSession, wire.CloseSession:
		if err := c.permit(commands.Write, "session"); err != nil {
			return wire.Refused, err.Error()
		}
		session := f // of its own, so that a command's frame stays where it is
		line, call.session = lineSessions, &session
	case wire.Read:
		if isOfNode(f) && group.StandsStill() {
			return wire.Behind, "BEHIND this node is writing a snapshot; not applied, ask another node"
		}
		line, call.kind = lineReads+int(f.Level), commands.Read
		if isOfNode(f) && f.Bound <= group.Applied() {
			line = lineLocal
		}
	}
	if call.session == nil {
		if call.kind == commands.Write && !c.backend.Node.KnowsPrograms() && c.backend.Commands.AreTyped() {
			// Do not wait here: that would delay the answers to the client's liveness probes on this connection.
			return wire.NoLeader, "CLUSTERDOWN this node has just started and waits for other members; not applied, try again"
		}
		var err error
		call.Admitted, err = c.backend.Admit(f.Payload, call.kind)
		if err == nil {
			err = c.permit(call.kind, call.Spec.Name)
		}
		if err != nil {
			return wire.Refused, err.Error()
		}
		f.Payload = call.Command
		if call.kind == commands.Read {
			call.room = c.answers.take()
		}
		call.call = start(group, f)
	}
	c.owed.Add(1)
	waiting := frameCalls.Get().(*frameCall)
	*waiting = call
	c.line(f.Group, line) <- waiting
	return wire.OK, ""
}

// start gives a command to the log or a query to the state machine.
func start(g *node.Group, f wire.Frame) node.Call {
	switch {
	case f.Kind == wire.Read:
		return g.GoRead(f.Payload, readLevel(f.Level, f.Bound))
	case f.Session != 0:
		return g.GoSession(f.Session, f.Sequence, f.Acked, f.Payload)
	}
	return g.Go(f.Payload)
}

// changeSession opens or closes a session.
func (c *frameCall) changeSession(ctx context.Context) (node.Result, error) {
	if c.session.Kind == wire.CloseSession {
		return node.Result{}, c.group.CloseSession(ctx, c.session.Session)
	}
	session, err := c.group.OpenSession(ctx)
	if err != nil {
		return node.Result{}, err
	}
	return node.Result{Answer: wire.AppendSession(nil, session.ID())}, nil
}

// isOfNode reports whether a read asks for the state of this very node, and no other one can answer for it.
func isOfNode(f wire.Frame) bool {
	return f.Level == wire.AtLeast || f.Level == wire.Stale && f.Bound == 0
}

// needsLeader reports whether a request can only be answered with the help of a leader.
func needsLeader(f wire.Frame) bool {
	return f.Kind != wire.Read || f.Level != wire.AtLeast && f.Level != wire.Stale
}

// readLevel says a level of the protocol in the node's terms.
func readLevel(level wire.Level, bound uint64) node.ReadLevel {
	switch level {
	case wire.Lease:
		return node.Lease
	case wire.AtLeast:
		return node.AtLeast(bound)
	case wire.Stale:
		const max = uint64(math.MaxInt64 / time.Microsecond)
		return node.Stale(time.Duration(min(bound, max)) * time.Microsecond)
	}
	return node.Linearizable
}

// lineKey names a line: one kind of requests of a group.
type lineKey struct {
	group uint64 // 0 = all that have no line of their own
	kind  int
}

const (
	lineWrites   = 0
	lineSessions = 1
	lineLocal    = 2 // reads of what this node has already
	lineReads    = 3 // other reads, and the level
)

// line returns the line of a kind of requests of a group. The first one takes it into use. When there are
// many lines, the groups that come later share theirs.
func (c *frameConn) line(group uint64, kind int) chan<- *frameCall {
	key := lineKey{max(group, 1), kind}
	line := c.lines[key]
	if line == nil && len(c.lines) >= frameLines {
		key.group = 0
		line = c.lines[key]
	}
	if line == nil {
		line = make(chan *frameCall, frameWindow)
		c.lines[key] = line
		wait := c.wait
		if kind == lineSessions {
			wait = c.waitForSessions
		}
		c.waiters.Go(func() { wait(line) })
	}
	return line
}

// Kinds of frames that were read and not kept: they are larger than the limit, or than the memory that there
// is at the moment. No frame that is read has them.
const (
	frameTooLarge wire.Kind = 0
	frameNoMemory wire.Kind = 255
)

// readFrame reads the next request. A large one has the time of a request to arrive, because others may
// wait for the memory that it takes.
func (c *frameConn) readFrame(limit int) (wire.Frame, error) {
	header, err := c.in.Peek(wire.LengthBytes)
	if err != nil {
		return wire.Frame{}, err
	}
	length := int64(wire.Length(header))
	if length <= int64(min(limit, socket.LargeBytes)) || length > frameSkipMax {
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

// ReadUntil sets the read deadline of the client; zero = none. It leaves the last deadline, which lastRequests has set, alone.
func (c *frameConn) readUntil(deadline time.Time) error {
	if c.isEnding {
		return nil
	}
	return c.port.ReadUntil(c.conn, deadline)
}

// readLarge takes memory for a frame out of the budget that all connections share, until the frame is
// there. One that cannot be taken is skipped: it concerns none of the other requests of the connection.
func (c *frameConn) readLarge(length int64, limit int) (f wire.Frame, err error) {
	memory := c.backend.Memory
	switch {
	case length > int64(limit):
		f.Kind = frameTooLarge
	case !memory.TryAcquire(length):
		f.Kind = frameNoMemory
	default:
		defer memory.Release(length)
		return wire.ReadFrame(c.in, limit)
	}
	f.ID, err = wire.SkipFrame(c.in)
	return f, err
}

// protocolFault returns err if it is the fault of what the client sent, and nil for a connection
// that just ended.
func protocolFault(err error) error {
	_, isSize := errors.AsType[*wire.SizeError](err)
	for _, fault := range []error{wire.ErrPreamble, wire.ErrChecksum, wire.ErrFrame} {
		if isSize || errors.Is(err, fault) {
			return err
		}
	}
	return nil
}

// wait answers the calls of one line in the order in which they were started. Calls that were
// started at about the same time share a context, because one costs as much as the rest of a call.
func (c *frameConn) wait(calls <-chan *frameCall) {
	timeout := c.backend.Config.Limits.RequestTimeout
	ctx, cancel := context.WithCancel(context.Background())
	var shared time.Time
	for waiting := range calls {
		call := *waiting
		*waiting = frameCall{}
		frameCalls.Put(waiting)
		if call.started.Sub(shared) > timeout/100 {
			cancel()
			shared = call.started
			ctx, cancel = context.WithDeadline(context.Background(), shared.Add(timeout))
		}
		result, err := call.call.Wait(ctx)
		c.backend.Observe(call.group, call.Spec, call.kind, err, time.Since(call.started))
		if call.kind == commands.Read {
			c.answers.learn(len(result.Answer), call.room)
		}
		c.replies <- frameReply{c.reply(call, result, err), call.room}
		c.owed.Add(-1)
	}
	cancel()
}

// waitForSessions opens and closes sessions, many at a time: each waits for the log.
func (c *frameConn) waitForSessions(calls <-chan *frameCall) {
	timeout, slots := c.backend.Config.Limits.RequestTimeout, make(chan struct{}, frameSessions)
	for call := range calls {
		slots <- struct{}{}
		c.waiters.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithDeadline(context.Background(), call.started.Add(timeout))
			defer cancel()
			result, err := call.changeSession(ctx)
			c.replies <- frameReply{Frame: c.reply(*call, result, err)}
			c.owed.Add(-1)
		})
	}
}

func (c *frameConn) reply(call frameCall, result node.Result, err error) wire.Frame {
	f := wire.Frame{ID: call.id, Kind: wire.Reply, Index: result.Index, Payload: result.Answer,
		Leader: c.backend.LeaderHint(call.group)}
	if err == nil {
		f.Payload = call.Answer(f.Payload)
		return f
	}
	if errors.Is(err, node.ErrRefused) {
		c.refused.Store(true)
	}
	failure := c.backend.Failure(err, call.kind)
	f.Status, f.Payload = failure.Status, []byte(failure.Text)
	return f
}

// write sends replies, all that wait with one write. After an error it only takes them, so that
// no caller waits for it, and the reader finds the connection closed.
func (c *frameConn) write() {
	var out []byte
	var failed bool
	for f := range c.replies {
		out = wire.AppendFrame(out[:0], f.Frame)
		room := f.room
		for more := true; more && len(out) < frameBufferMax; {
			select {
			case f, more = <-c.replies:
				if more {
					out = wire.AppendFrame(out, f.Frame)
					room += f.room
				}
			default:
				more = false
			}
		}
		if !failed && socket.Write(c.conn, out, c.backend.Config.Limits.RequestTimeout) != nil {
			failed = true
			_ = c.conn.Close()
		}
		c.answers.give(room)
		if cap(out) > 2*frameBufferMax {
			out = nil
		}
	}
}
