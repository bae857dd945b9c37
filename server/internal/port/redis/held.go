package redis

import (
	"context"
	"time"

	"github.com/connectraft/connect/internal/typed/block"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// A pipelined read must observe all earlier writes and no later ones, so each switch between reads and writes would have to wait
// for the calls in flight. Instead, commands after the first switch are buffered while more input is available, and proposed as one
// transaction (a block.Block), which executes each read at its position. Every member executes those reads, so only fast reads are
// buffered.

const (
	slowRead     = 20 * time.Millisecond // threshold for a fast read, including those pipelined with it
	heldCommands = 128
	heldBytes    = 64 << 10
	partBytes    = 16 // maximum encoding overhead per command
	heldAnswers  = 40 << 20
	heldReadsMin = 4 // fewer reads do not justify a log entry
)

// commandBuffer holds a connection's commands that have not been started, in order.
type held struct {
	parts []blockPart
	reads int
	bytes int
}

// submit starts a command, or buffers it if it would have to wait for the calls in flight.
func (c *connection) submit(part blockPart) {
	p, kind := &c.pipeline, part.spec.Kind
	if part.spec.Allocates != nil && c.backend.Heap.Limit() > 0 {
		// The leader may propose such commands one at a time. It cannot split a transaction, and in-flight calls share one timeout.
		if c.startHeld(); len(p.calls) >= heldCommands {
			c.awaitReplies()
		}
		c.startPart(&part)
		return
	}
	if len(p.held.parts) == 0 && (len(p.calls) == 0 || p.kind == kind || !c.mayHold()) {
		c.startPart(&part)
		return
	}
	h, size := &p.held, partBytes+len(part.command)
	most := int(min(heldBytes, c.backend.Config.Limits.Command-partBytes))
	if kind == commands.Read && !c.canHold(&part) || size > most || c.needsOwnCall(kind) {
		c.startHeld()
		c.startPart(&part)
		return
	}
	if h.bytes+size > most {
		c.startHeld()
	}
	if h.parts = append(h.parts, part); kind == commands.Read {
		h.reads++
	}
	if h.bytes += size; len(h.parts) == heldCommands || h.reads == p.reads || h.reads == c.blockReadsMax() {
		c.startHeld()
	}
}

// canBufferRead reports whether a read may go through the log. A command's first call may not, because its speed is unknown.
func (c *connection) canHold(read *blockPart) bool {
	return read.spec.IsQuick.Load() && c.backend.CheckSupportedInLog(read.spec, read.command) == nil
}

// maxBufferedReads limits the reads in one transaction, so that their responses fit in one message even if each is as large as
// limits.command. Past response sizes are not a reliable predictor.
func (c *connection) blockReadsMax() int {
	return int(max(1, heldAnswers/c.backend.Config.Limits.Command))
}

// mayBuffer reports whether recent responses were small enough for batching. Batching is disabled under memory pressure, because a
// write that frees memory would be rejected together with the rest of its transaction.
func (c *connection) mayHold() bool {
	return c.pipeline.isAdapted && c.pipeline.reads >= heldReadsMin && !c.backend.Node.MemoryFull()
}

// startBuffered starts the buffered commands, as one transaction if they mix reads and writes.
func (c *connection) startHeld() {
	p := &c.pipeline
	h := p.held
	if len(h.parts) == 0 {
		return
	}
	p.held = held{}
	if h.reads == 0 || h.reads == len(h.parts) || c.backend.CheckFeature(commands.BlockFeature, "") != nil {
		for i := range h.parts {
			c.startPart(&h.parts[i])
		}
		return
	}
	if p.inBlocks+h.reads > p.reads {
		c.awaitReplies()
	}
	all := block.Block{Parts: make([]block.Part, len(h.parts))}
	for i, part := range h.parts {
		all.Parts[i] = block.Part{IsRead: part.spec.Kind == commands.Read, Command: part.command}
	}
	c.start(all.Append(make([]byte, 0, partBytes+h.bytes)), commands.Write,
		replyForm{version: c.client.version, block: mixedBlock, parts: h.parts})
	p.inBlocks += h.reads
}

func (c *connection) startPart(part *blockPart) {
	c.start(part.command, part.spec.Kind, replyForm{version: c.client.version, spec: part.spec, receivers: part.receivers})
}

// appendMixedReplies appends the replies to an implicit transaction. If it was not applied, because the disk is full or the leader
// changed, its reads are retried individually. They must not observe later writes, so this requires that all later calls failed
// too.
func (c *connection) answerMixed(ctx context.Context, i int, o outcome) {
	p := &c.pipeline
	form := &p.calls[i].form
	if o.err == nil {
		answers, _, _ := block.ParseAnswers(o.answer) // an implicit transaction has no guard, and appendAnswers reports missing responses
		for j, part := range form.parts[:min(len(form.parts), len(answers))] {
			c.backend.Observe(c.client.group, part.spec, part.spec.Kind, answers[j].Bytes, nil, time.Since(p.started))
		}
		c.out = c.appendAnswers(c.out, form.version, form.parts, answers)
		return
	}
	reads := c.noneApplied(ctx, i, o)
	for _, part := range form.parts {
		o := o
		if reads && part.spec.Kind == commands.Read {
			result, err := c.client.group.Read(ctx, part.command, node.Linearizable)
			o = outcome{result.Answer, err}
		}
		c.appendReply(c.client.group, &replyForm{version: form.version, spec: part.spec}, part.spec.Kind, o)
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
