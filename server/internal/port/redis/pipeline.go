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
	windowCommands = 1024    // started and not answered, per connection
	windowInitial  = 16      // the initial limit for reads and for writes; see adaptWindow
	windowBytes    = 1 << 20 // the aim for the responses to one window
	arenaBytesMin  = 256     // commands are encoded into arenas, each twice as large as the previous one,
	arenaBytes     = 4 << 10 // up to this: a connection that sends little keeps little
)

// pipeline has the commands of a connection that are in flight. They are all of one kind, so that a read sees the
// writes that were sent before it and none that were sent after it.
type pipeline struct {
	calls   []pendingReply // in the order of their replies
	kind    commands.Kind  // of all calls
	started time.Time      // when the first call was started
	arena   []byte         // its unused capacity takes the next encoded command
	held    held

	reads     int  // how many reads may be in flight, at most windowCommands
	writes    int  // likewise
	isAdapted bool // reads was adapted to real answers
	inBlocks  int  // reads inside the blocks among calls; a block counts as a write

	readIndex        uint64   // the highest index that a read among calls has returned
	shardReadIndexes []uint64 // replaces readIndex on a sharded cluster; see readIndexOf

	early map[int]outcome // outcomes that were awaited out of order, by index in calls
}

// outcome is the result of a call.
type outcome struct {
	answer []byte
	err    error
}

// pendingReply is a reply that waits for its turn: that of a call, or one that is finished already.
type pendingReply struct {
	call    node.Call
	group   *node.Group
	payload []byte
	reply   []byte
	form    replyForm
	awaited *attempt // the result of call, if retryKeepsOrder has waited for it
}

// replyForm says how the answer to a command becomes a reply.
type replyForm struct {
	version resp.Version
	spec    *commands.Spec // nil for a block
	block   blockForm
	parts   []blockPart // of a block
	hidden  int         // how many responses at the start of the block belong to no part; see enclose

	receivers int // see receiversOf
}

// blockForm says how the parts of a block are replied to.
type blockForm uint8

const (
	noBlock    blockForm = iota
	execBlock            // one reply, an array
	mixedBlock           // one reply for each part: they were sent without MULTI
)

// append appends the reply for an answer.
func (f *replyForm) append(dst []byte, c *connection, answer []byte) []byte {
	switch {
	case f.block != noBlock:
		return c.appendBlock(dst, f, answer)
	case c.isPublished(f.spec, answer):
		return resp.AppendInt(dst, int64(f.receivers))
	case f.spec.Declaration != nil:
		return commands.AppendTypedAnswer(dst, f.version, f.spec.Declaration, answer)
	}
	return append(dst, f.spec.Final(answer)...) // a part of a transaction does not wait
}

// dispatch starts one command, or queues its reply if there is nothing to wait for.
func (c *connection) dispatch(words [][]byte) {
	if c.isAnonymous() {
		c.answerAnonymous(words)
		return
	}
	if c.isInSubscribedMode() {
		c.answerInSubscribedMode(words)
		return
	}
	if c.transaction.isOpen {
		c.queue(words)
		return
	}
	spec := c.backend.Commands.Find(words)
	if spec == nil {
		c.answerBuiltin(words)
		return
	}
	c.lastCommand = spec
	if spec.Change != nil {
		c.changeState(spec, words)
		return
	}
	payload, err := c.admit(spec, words)
	if err != nil {
		c.refuse(err.Error())
		return
	}
	if c.isSharded() {
		c.startOnShard(spec, payload)
		return
	}
	if spec.Waits {
		c.answerWaiting(spec, payload)
		return
	}
	c.submit(blockPart{spec: spec, command: payload, receivers: c.receiversOf(spec, words)})
}

// admit checks a command and returns it encoded for the log. The error is in RESP form.
func (c *connection) admit(spec *commands.Spec, words [][]byte) ([]byte, error) {
	if !spec.Accepts(len(words)) {
		return nil, errors.New(spec.WrongArity())
	}
	if err := c.permit(spec); err != nil {
		return nil, err
	}
	if !c.layout.IsDecided() {
		if err := c.awaitDecision(spec); err != nil {
			return nil, err
		}
	}
	args := words[spec.NameWords():]
	if spec.Check != nil {
		if err := spec.CheckArguments(commands.Words{Name: spec.Name, Args: args, Setting: c.settingFor(spec), HasCaller: spec.HasCaller}); err != nil {
			return nil, err
		}
	}
	payload, err := c.encode(spec, args)
	if err != nil {
		return nil, errors.New(commands.RefusalText(err))
	}
	return payload, c.backend.CheckSupported(spec, payload)
}

// setting returns the settings of the connection that go to the state machine with each command.
func (c *connection) setting() wire.Setting {
	s := wire.Setting{Database: c.transaction.database(c), Text: c.client.state}
	if c.client.version == resp.V3 {
		s.Version = uint8(resp.V3)
	}
	s.IsDisguised = s.Database == 1 && c.layout != nil // so that the older releases can apply it
	if s.Version != 0 && (s.Database == 0 || s.IsDisguised) && s.Text == "" && c.backend.CheckFeature(commands.SettingFeature, "") != nil {
		s.Version = 0 // until all are upgraded, answers are in version 2, which clients of version 3 understand too
	}
	return s
}

// encode returns a command encoded for the log. The result belongs to the node and is never written again.
func (c *connection) encode(spec *commands.Spec, args [][]byte) ([]byte, error) {
	if spec.Declaration != nil {
		defer c.backend.ReserveDecoding(wire.CommandBytes("", args))()
		return spec.Declaration.EncodeWords(args, c.client.grant.User())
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

// start starts a command on the selected group.
func (c *connection) start(payload []byte, kind commands.Kind, form replyForm) {
	c.startOn(c.client.group, payload, kind, form)
}

// startOn starts a command on a group. It first waits for the calls in flight if they are of the other kind, or fill
// the window.
func (c *connection) startOn(g *node.Group, payload []byte, kind commands.Kind, form replyForm) {
	p := &c.pipeline
	if len(p.calls) >= p.window(kind) || (p.kind != kind && len(p.calls) > 0) {
		c.awaitReplies()
	}
	if len(p.calls) == 0 {
		p.kind, p.started = kind, time.Now()
	}
	c.expect(payload, kind)
	p.calls = append(p.calls, pendingReply{call: backend.Start(g, payload, kind), group: g, payload: payload, form: form})
}

// window returns how many commands of a kind may be in flight.
func (p *pipeline) window(kind commands.Kind) int {
	if kind == commands.Read {
		return p.reads
	}
	return p.writes
}

// adaptWindow returns the window that follows one in which count commands had responses of so many bytes. The responses of a
// window are in memory together, and a command of a few bytes may have a response of a MiB. So the window shrinks for large
// responses, and doubles for small ones.
func adaptWindow(window, count, bytes int) int {
	switch {
	case bytes > windowBytes:
		return max(1, min(window, count*windowBytes/bytes))
	case count >= window:
		return min(2*window, windowCommands)
	}
	return window
}

// adapt fits the windows to the calls that have ended. all is the size of their responses, and inBlocks that of the mixed blocks.
func (p *pipeline) adapt(all, inBlocks int) {
	if p.kind == commands.Read {
		p.reads, p.isAdapted = adaptWindow(p.reads, len(p.calls), all), true
		return
	}
	p.writes = adaptWindow(p.writes, len(p.calls), all)
	if p.inBlocks > 0 {
		p.reads, p.isAdapted = adaptWindow(p.reads, p.inBlocks, inBlocks), true
	}
}

// awaitReplies waits for all calls in flight and appends their replies.
func (c *connection) awaitReplies() {
	c.startHeld()
	p := &c.pipeline
	if len(p.calls) == 0 {
		return
	}
	ctx, end := c.beginWait()
	defer end()
	allBytes, blockBytes := 0, 0
	for i := range p.calls {
		waiting := &p.calls[i]
		if waiting.call == (node.Call{}) {
			c.out = append(c.out, waiting.reply...)
			continue
		}
		o := c.wait(ctx, i)
		allBytes += len(o.answer)
		if waiting.form.block == mixedBlock {
			blockBytes += len(o.answer)
			c.answerMixed(ctx, i, o)
		} else {
			c.appendReply(waiting.group, &waiting.form, p.kind, o)
		}
		c.flushIfFull()
	}
	p.adapt(allBytes, blockBytes)
	c.settle(ctx)
	p.inBlocks, p.readIndex, p.early = 0, 0, nil
	clear(p.shardReadIndexes)
	clear(p.calls)
	p.calls = p.calls[:0]
}

// appendReply counts a command and appends its reply.
func (c *connection) appendReply(g *node.Group, form *replyForm, kind commands.Kind, o outcome) {
	took := time.Since(c.pipeline.started)
	c.backend.Observe(g, form.spec, kind, o.answer, o.err, took)
	if kind == commands.Read {
		form.spec.IsQuick.Store(took <= slowRead)
	}
	if o.err != nil {
		c.mayProxy = c.mayProxy || errors.Is(o.err, node.ErrRefused)
		c.out = resp.AppendError(c.out, c.backend.Failure(o.err, kind).Text)
		return
	}
	c.out = form.append(c.out, c, o.answer)
}
