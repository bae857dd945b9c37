package redis

import (
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
)

const (
	windowCommands = 1024    // maximum in-flight commands per connection
	windowInitial  = 16      // the initial limit for reads and for writes; see adaptWindow
	windowBytes    = 1 << 20 // target size of the responses in one window
)

// pipeline holds a connection's in-flight commands. They are either all reads or all writes, so that a read observes all earlier
// writes and no later ones. Every reply passes through the pipeline, which appends them to the output in command order.
type pipeline struct {
	*link
	listener    *listener                                          // tracks the keys of each call
	runBuiltin  func(b *builtin, dst []byte, argv [][]byte) []byte // runs a builtin of a transaction when its reply is due
	clientCheck *time.Ticker                                       // ticks while writes are awaited; nil until the first write

	calls    []pendingReply // in reply order
	kind     commands.Kind
	started  time.Time // when the first call was started
	buffered commandBuffer

	reads     int  // read window, at most windowCommands
	writes    int  // write window, at most windowCommands
	isAdapted bool // the read window reflects measured response sizes
	txReads   int  // reads inside in-flight transactions, which count as writes

	readIndex        uint64   // the highest index that a read among calls has returned
	shardReadIndexes []uint64 // replaces readIndex on a sharded cluster; see readIndexOf
}

// outcome is the result of node.Call.Wait, which may be called only once.
type outcome struct {
	result node.Result
	err    error
}

// pendingReply is an in-flight call, or a finished reply queued behind one.
type pendingReply struct {
	call    node.Call
	group   *node.Group
	payload []byte
	reply   []byte
	format  replyFormat
	awaited *outcome // the result of call, if retryKeepsOrder has waited for it
	early   *outcome // the result of wait, if noneApplied has called it out of order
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

func (f *replyFormat) append(dst []byte, p *pipeline, response []byte) []byte {
	switch {
	case f.tx != noTx:
		return p.appendBlock(dst, f, response)
	case p.isPublished(f.spec, response):
		return resp.AppendInt(dst, int64(f.receivers))
	case f.spec.Declaration != nil:
		return commands.AppendTypedResponse(dst, f.version, f.spec.Declaration, response)
	}
	return append(dst, f.spec.Final(response)...) // commands in a transaction never block
}

func (p *pipeline) refuse(text string) {
	p.backend.Metrics.Refused.Inc()
	p.reply(resp.AppendError(nil, text))
}

// reply queues a finished reply after the calls in flight. It also bounds the queue and the unsent bytes, because a
// command of two bytes may have a reply of dozens.
func (p *pipeline) reply(reply []byte) {
	p.startBuffered()
	if len(p.calls) == windowCommands || len(reply) > outBytesKeep {
		p.awaitReplies()
	}
	if len(p.calls) == 0 {
		p.out = append(p.out, reply...)
		p.flushIfFull()
		return
	}
	p.calls = append(p.calls, pendingReply{reply: reply})
}

// start starts a command on a group. It first waits for the calls in flight if they are of the other kind, or fill
// the window.
func (p *pipeline) start(g *node.Group, payload []byte, kind commands.Kind, format replyFormat) {
	if len(p.calls) >= p.window(kind) || (p.kind != kind && len(p.calls) > 0) {
		p.awaitReplies()
	}
	if len(p.calls) == 0 {
		p.kind, p.outKind, p.started = kind, kind, time.Now()
	}
	p.listener.expect(payload, kind)
	r := backend.Request{Validated: commands.Validated{Command: payload}, Kind: kind, Group: g}
	p.calls = append(p.calls, pendingReply{call: r.Start(), group: g, payload: payload, format: format})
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
func (p *pipeline) awaitReplies() {
	p.startBuffered()
	if len(p.calls) == 0 {
		return
	}
	ctx, end := p.waitContext()
	defer end()
	allBytes, txBytes := 0, 0
	for i := range p.calls {
		waiting := &p.calls[i]
		if waiting.call == (node.Call{}) {
			p.out = append(p.out, waiting.reply...)
			continue
		}
		o := p.wait(ctx, i)
		allBytes += len(o.result.Answer)
		if waiting.format.tx == implicitTx {
			txBytes += len(o.result.Answer)
			p.appendMixedReplies(ctx, i, o)
		} else {
			p.appendReply(waiting.group, &waiting.format, p.kind, o)
		}
		p.flushIfFull()
	}
	p.adapt(allBytes, txBytes)
	p.listener.settle(ctx)
	p.txReads, p.readIndex = 0, 0
	clear(p.shardReadIndexes)
	clear(p.calls)
	p.calls = p.calls[:0]
}

// finish records the metrics of a command, and returns its latency since the first call in flight was started.
func (p *pipeline) finish(g *node.Group, spec *commands.Spec, kind commands.Kind, response []byte, err error) time.Duration {
	r := backend.Request{Validated: commands.Validated{Spec: spec}, Kind: kind, Group: g, Started: p.started}
	return p.backend.Finish(&r, response, err)
}

// appendReply records a command's metrics and appends its reply.
func (p *pipeline) appendReply(g *node.Group, format *replyFormat, kind commands.Kind, o outcome) {
	took := p.finish(g, format.spec, kind, o.result.Answer, o.err)
	if kind == commands.Read {
		format.spec.IsQuick.Store(took <= slowRead)
	}
	if o.err != nil {
		p.out = resp.AppendError(p.out, p.failure(o.err, kind).Error())
		return
	}
	p.out = format.append(p.out, p, o.result.Answer)
}
