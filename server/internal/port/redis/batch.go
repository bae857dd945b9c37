package redis

import (
	"context"
	"time"

	"github.com/connectraft/connect/internal/typed/txn"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// A pipelined read must observe all earlier writes and no later ones, so each switch between reads and writes would have to wait
// for the calls in flight. Instead, commands after the first switch are buffered while more input is available, and proposed as one
// transaction (a txn.Txn), which executes each read at its position. Every member executes those reads, so only fast reads are
// buffered.

const (
	slowRead            = 20 * time.Millisecond // threshold for a fast read, including those pipelined with it
	bufferedCommandsMax = 128
	bufferedBytesMax    = 64 << 10
	partBytes           = 16 // maximum encoding overhead per command
	responseBytesMax    = 40 << 20
	bufferedReadsMin    = 4 // fewer reads do not justify a log entry
)

// commandBuffer holds a connection's commands that have not been started, in order.
type commandBuffer struct {
	parts []blockPart
	reads int
	bytes int
}

// submit starts a command, or buffers it if it would have to wait for the calls in flight.
func (c *connection) submit(part blockPart) {
	p, kind := &c.pipeline, part.spec.Kind
	if part.spec.Allocates != nil && c.backend.Heap.Limit() > 0 {
		// The leader may propose such commands one at a time. It cannot split a transaction, and in-flight calls share one timeout.
		if c.startBuffered(); len(p.calls) >= bufferedCommandsMax {
			c.awaitReplies()
		}
		c.startPart(&part)
		return
	}
	if len(p.buffered.parts) == 0 && (len(p.calls) == 0 || p.kind == kind || !c.mayBuffer()) {
		c.startPart(&part)
		return
	}
	b, size := &p.buffered, partBytes+len(part.command)
	limit := int(min(bufferedBytesMax, c.backend.Config.Limits.Command-partBytes))
	if kind == commands.Read && !c.canBufferRead(&part) || size > limit || c.needsOwnCall(kind) {
		c.startBuffered()
		c.startPart(&part)
		return
	}
	if b.bytes+size > limit {
		c.startBuffered()
	}
	if b.parts = append(b.parts, part); kind == commands.Read {
		b.reads++
	}
	if b.bytes += size; len(b.parts) == bufferedCommandsMax || b.reads == p.reads || b.reads == c.maxBufferedReads() {
		c.startBuffered()
	}
}

// canBufferRead reports whether a read may go through the log. A command's first call may not, because its speed is unknown.
func (c *connection) canBufferRead(read *blockPart) bool {
	return read.spec.IsQuick.Load() && c.backend.CheckSupportedInLog(read.spec, read.command) == nil
}

// maxBufferedReads limits the reads in one transaction, so that their responses fit in one message even if each is as large as
// limits.command. Past response sizes are not a reliable predictor.
func (c *connection) maxBufferedReads() int {
	return int(max(1, responseBytesMax/c.backend.Config.Limits.Command))
}

// mayBuffer reports whether recent responses were small enough for batching. Batching is disabled under memory pressure, because a
// write that frees memory would be rejected together with the rest of its transaction.
func (c *connection) mayBuffer() bool {
	return c.pipeline.isAdapted && c.pipeline.reads >= bufferedReadsMin && !c.backend.Node.MemoryFull()
}

// startBuffered starts the buffered commands, as one transaction if they mix reads and writes.
func (c *connection) startBuffered() {
	p := &c.pipeline
	b := p.buffered
	if len(b.parts) == 0 {
		return
	}
	p.buffered = commandBuffer{}
	if b.reads == 0 || b.reads == len(b.parts) || c.backend.CheckFeature(commands.TxnFeature, "") != nil {
		for i := range b.parts {
			c.startPart(&b.parts[i])
		}
		return
	}
	if p.txReads+b.reads > p.reads {
		c.awaitReplies()
	}
	all := txn.Txn{Parts: make([]txn.Part, len(b.parts))}
	for i, part := range b.parts {
		all.Parts[i] = txn.Part{IsRead: part.spec.Kind == commands.Read, Command: part.command}
	}
	c.start(c.client.group, all.Append(make([]byte, 0, partBytes+b.bytes)), commands.Write,
		replyFormat{version: c.client.version, tx: implicitTx, parts: b.parts})
	p.txReads += b.reads
}

func (c *connection) startPart(part *blockPart) {
	c.start(c.client.group, part.command, part.spec.Kind, replyFormat{version: c.client.version, spec: part.spec, receivers: part.receivers})
}

// appendMixedReplies appends the replies to an implicit transaction. If it was not applied, because the disk is full or the leader
// changed, its reads are retried individually. They must not observe later writes, so this requires that all later calls failed
// too.
func (c *connection) appendMixedReplies(ctx context.Context, i int, o outcome) {
	p := &c.pipeline
	format := &p.calls[i].format
	if o.err == nil {
		responses, _, _ := txn.ParseResponses(o.response) // an implicit transaction has no guard, and appendAnswers reports missing responses
		for j, part := range format.parts[:min(len(format.parts), len(responses))] {
			c.backend.Observe(c.client.group, part.spec, part.spec.Kind, responses[j].Bytes, nil, time.Since(p.started))
		}
		c.out = c.appendAnswers(c.out, format.version, format.parts, responses)
		return
	}
	reads := c.noneApplied(ctx, i, o)
	for _, part := range format.parts {
		o := o
		if reads && part.spec.Kind == commands.Read {
			result, err := c.client.group.Read(ctx, part.command, node.Linearizable)
			o = outcome{result.Answer, err}
		}
		c.appendReply(c.client.group, &replyFormat{version: format.version, spec: part.spec}, part.spec.Kind, o)
	}
}

// noneApplied reports whether call i, whose outcome is o, and all later calls were certainly not applied.
func (c *connection) noneApplied(ctx context.Context, i int, o outcome) bool {
	p := &c.pipeline
	for ; ; o = p.early[i] {
		if o.err == nil || node.OutcomeOf(o.err) != node.NotApplied {
			return false
		}
		for i++; i < len(p.calls) && p.calls[i].call == (node.Call{}); i++ {
		}
		if i == len(p.calls) {
			return true
		}
		later := c.wait(ctx, i)
		if p.early == nil {
			p.early = map[int]outcome{}
		}
		p.early[i] = later
	}
}
