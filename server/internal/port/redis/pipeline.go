package redis

import (
	"errors"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
)

const (
	windowCommands = 1024    // maximum in-flight commands per connection
	windowInitial  = 16      // the initial limit for reads and for writes; see adaptWindow
	windowBytes    = 1 << 20 // target size of the responses in one window
	arenaBytesMin  = 256     // initial size of the encoding arena, small to keep idle connections cheap
	arenaBytes     = 4 << 10 // each new arena doubles in size, up to this limit
)

// pipeline holds a connection's in-flight commands. They are either all reads or all writes, so that a read observes all earlier
// writes and no later ones.
type pipeline struct {
	calls    []pendingReply // in reply order
	kind     commands.Kind
	started  time.Time // when the first call was started
	arena    []byte    // commands are encoded into its spare capacity
	buffered commandBuffer

	reads     int  // read window, at most windowCommands
	writes    int  // write window, at most windowCommands
	isAdapted bool // the read window reflects measured response sizes
	txReads   int  // reads inside in-flight transactions, which count as writes

	readIndex        uint64   // the highest index that a read among calls has returned
	shardReadIndexes []uint64 // replaces readIndex on a sharded cluster; see readIndexOf

	early map[int]outcome // outcomes that were awaited out of order, by index in calls
}

type outcome struct {
	response []byte
	err      error
}

// pendingReply is an in-flight call, or a finished reply queued behind one.
type pendingReply struct {
	call    node.Call
	group   *node.Group
	payload []byte
	reply   []byte
	format  replyFormat
	awaited *attempt // the result of call, if retryKeepsOrder has waited for it
}

// replyFormat describes how to convert a state machine response to a RESP reply.
type replyFormat struct {
	version resp.Version
	spec    *commands.Spec // nil for a transaction
	tx      txKind
	parts   []blockPart
	hidden  int // number of leading responses to omit; see enclose

	receivers int // see receiversOf
}

// txKind determines the reply format of a transaction.
type txKind uint8

const (
	noTx       txKind = iota
	explicitTx        // MULTI/EXEC: one array reply
	implicitTx        // batched pipeline: one reply per command
)

func (f *replyFormat) append(dst []byte, c *connection, response []byte) []byte {
	switch {
	case f.tx != noTx:
		return c.appendBlock(dst, f, response)
	case c.isPublished(f.spec, response):
		return resp.AppendInt(dst, int64(f.receivers))
	case f.spec.Declaration != nil:
		return commands.AppendTypedResponse(dst, f.version, f.spec.Declaration, response)
	}
	return append(dst, f.spec.Final(response)...) // commands in a transaction never block
}

// dispatch starts one command, or queues its reply if there is nothing to wait for.
func (c *connection) dispatch(argv [][]byte) {
	if c.isAnonymous() {
		c.handleAnonymous(argv)
		return
	}
	if c.isInSubscribedMode() {
		c.handleInSubscribedMode(argv)
		return
	}
	if c.transaction.isOpen {
		c.queue(argv)
		return
	}
	spec := c.backend.Commands.Find(argv)
	if spec == nil {
		c.handleBuiltin(argv)
		return
	}
	c.lastCommand = spec
	if spec.Change != nil {
		c.changeState(spec, argv)
		return
	}
	payload, err := c.admit(spec, argv)
	if err != nil {
		c.refuse(err.Error())
		return
	}
	if c.isSharded() {
		c.startOnShard(spec, payload)
		return
	}
	if spec.Waits {
		c.handleBlocking(spec, payload)
		return
	}
	c.submit(blockPart{spec: spec, command: payload, receivers: c.receiversOf(spec, argv)})
}

// admit checks a command and returns it encoded for the log. The error is in RESP form.
func (c *connection) admit(spec *commands.Spec, argv [][]byte) ([]byte, error) {
	if !spec.Accepts(len(argv)) {
		return nil, errors.New(spec.WrongArity())
	}
	if err := c.permit(spec); err != nil {
		return nil, err
	}
	if !c.layout.IsDecided() {
		if err := c.awaitLayout(spec); err != nil {
			return nil, err
		}
	}
	args := argv[spec.NameArgs():]
	if spec.Check != nil {
		if err := spec.CheckArguments(commands.Request{Name: spec.Name, Args: args, Setting: c.settingFor(spec), HasCaller: spec.HasCaller}); err != nil {
			return nil, err
		}
	}
	payload, err := c.encode(spec, args)
	if err != nil {
		return nil, errors.New(commands.ValidationErrorText(err))
	}
	return payload, c.backend.CheckSupported(spec, payload)
}

// setting returns the connection settings that are passed to the state machine with each command.
func (c *connection) setting() wire.Setting {
	s := wire.Setting{Database: c.transaction.database(c), Text: c.client.state}
	if c.client.version == resp.V3 {
		s.Version = uint8(resp.V3)
	}
	s.IsDisguised = s.Database == 1 && c.layout != nil // so that the older releases can apply it
	if s.Version != 0 && (s.Database == 0 || s.IsDisguised) && s.Text == "" && c.backend.CheckFeature(commands.SettingFeature, "") != nil {
		s.Version = 0 // use RESP2, which RESP3 clients also accept, until all members are upgraded
	}
	return s
}

// encode encodes a command for the log. The node takes ownership of the result, which must not be modified.
func (c *connection) encode(spec *commands.Spec, args [][]byte) ([]byte, error) {
	if spec.Declaration != nil {
		defer c.backend.ReserveDecoding(wire.CommandBytes("", args))()
		return spec.Declaration.EncodeRESP(args, c.client.grant.Identity())
	}
	p, setting := &c.pipeline, c.settingFor(spec)
	size := wire.CommandBytes(spec.Name, args) + len(setting.Text)
	if size > arenaBytes {
		return wire.AppendCommandWith(make([]byte, 0, size), setting, spec.Name, args), nil // too large for an arena
	}
	if cap(p.arena)-len(p.arena) < size {
		p.arena = make([]byte, 0, max(size, min(arenaBytes, max(arenaBytesMin, 2*cap(p.arena)))))
	}
	start := len(p.arena)
	p.arena = wire.AppendCommandWith(p.arena, setting, spec.Name, args)
	return p.arena[start:len(p.arena):len(p.arena)], nil
}

// start starts a command on a group. It first waits for the calls in flight if they are of the other kind, or fill
// the window.
func (c *connection) start(g *node.Group, payload []byte, kind commands.Kind, format replyFormat) {
	p := &c.pipeline
	if len(p.calls) >= p.window(kind) || (p.kind != kind && len(p.calls) > 0) {
		c.awaitReplies()
	}
	if len(p.calls) == 0 {
		p.kind, p.started = kind, time.Now()
	}
	c.expect(payload, kind)
	p.calls = append(p.calls, pendingReply{call: backend.Start(nil, g, payload, kind), group: g, payload: payload, format: format})
}

func (p *pipeline) window(kind commands.Kind) int {
	if kind == commands.Read {
		return p.reads
	}
	return p.writes
}

// adaptWindow returns the next window size, given that count commands returned bytes in total. All responses in a window are in
// memory at once, and a tiny command may have a huge response. The window therefore shrinks for large responses and doubles for
// small ones.
func adaptWindow(window, count, bytes int) int {
	switch {
	case bytes > windowBytes:
		return max(1, min(window, count*windowBytes/bytes))
	case count >= window:
		return min(2*window, windowCommands)
	}
	return window
}

// adapt resizes the windows after the calls complete. totalBytes is the size of all responses, and txBytes the share from implicit
// transactions.
func (p *pipeline) adapt(totalBytes, txBytes int) {
	if p.kind == commands.Read {
		p.reads, p.isAdapted = adaptWindow(p.reads, len(p.calls), totalBytes), true
		return
	}
	p.writes = adaptWindow(p.writes, len(p.calls), totalBytes)
	if p.txReads > 0 {
		p.reads, p.isAdapted = adaptWindow(p.reads, p.txReads, txBytes), true
	}
}

// awaitReplies waits for all calls in flight and appends their replies.
func (c *connection) awaitReplies() {
	c.startBuffered()
	p := &c.pipeline
	if len(p.calls) == 0 {
		return
	}
	ctx, end := c.waitContext()
	defer end()
	allBytes, txBytes := 0, 0
	for i := range p.calls {
		waiting := &p.calls[i]
		if waiting.call == (node.Call{}) {
			c.out = append(c.out, waiting.reply...)
			continue
		}
		o := c.wait(ctx, i)
		allBytes += len(o.response)
		if waiting.format.tx == implicitTx {
			txBytes += len(o.response)
			c.appendMixedReplies(ctx, i, o)
		} else {
			c.appendReply(waiting.group, &waiting.format, p.kind, o)
		}
		c.flushIfFull()
	}
	p.adapt(allBytes, txBytes)
	c.settle(ctx)
	p.txReads, p.readIndex, p.early = 0, 0, nil
	clear(p.shardReadIndexes)
	clear(p.calls)
	p.calls = p.calls[:0]
}

// appendReply records a command's metrics and appends its reply.
func (c *connection) appendReply(g *node.Group, format *replyFormat, kind commands.Kind, o outcome) {
	took := time.Since(c.pipeline.started)
	c.backend.Observe(g, format.spec, kind, o.response, o.err, took)
	if kind == commands.Read {
		format.spec.IsQuick.Store(took <= slowRead)
	}
	if o.err != nil {
		c.out = resp.AppendError(c.out, c.failure(o.err, kind).Error())
		return
	}
	c.out = format.append(c.out, c, o.response)
}
