package redis

import (
	"context"
	"time"

	"github.com/connectraft/connect/internal/typed/block"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// A client may pipeline reads and writes in turn. A read has to see the writes that were sent before it and none that
// were sent after it, so each change of kind would wait for the calls in flight. Instead, the commands after the first
// change of kind are held back while more input is buffered, and then enter the log as one block. Nothing is applied
// between its parts, and each read is answered at its position. Every member executes the reads of a block, so only
// quick reads are held.

const (
	slowRead     = 20 * time.Millisecond // a read is quick if it and those pipelined with it take no longer
	heldCommands = 128
	heldBytes    = 64 << 10
	partBytes    = 16 // the most that a block adds to each command
	heldAnswers  = 40 << 20
	heldReadsMin = 4 // a block with fewer reads is not worth a log entry
)

// held has the commands of a connection that are not started yet, in their order.
type held struct {
	parts []blockPart
	reads int
	bytes int
}

// submit starts a command, or holds it back if it would have to wait for the calls in flight.
func (c *connection) submit(part blockPart) {
	p, kind := &c.pipeline, part.spec.Kind
	if part.spec.Allocates != nil && c.backend.Heap.Limit() > 0 {
		// The leader may propose such commands one at a time. It cannot split a block, and the calls in flight share one timeout.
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

// canHold reports whether a read may enter the log, where all members execute it. The first call of a command may not,
// because it is not known yet to be quick.
func (c *connection) canHold(read *blockPart) bool {
	return read.spec.IsQuick.Load() && c.backend.CheckSupportedInLog(read.spec, read.command) == nil
}

// blockReadsMax returns how many reads a block may have. Their answers have to fit one message even if each is as large
// as limits.command: earlier answers say little about the next ones.
func (c *connection) blockReadsMax() int {
	return int(max(1, heldAnswers/c.backend.Config.Limits.Command))
}

// mayHold reports whether the last answers were so small that those of a block are likely to fit one message. While memory
// is short nothing is held, because a write that frees memory would be rejected with the other writes of its block.
func (c *connection) mayHold() bool {
	return c.pipeline.isAdapted && c.pipeline.reads >= heldReadsMin && !c.backend.Node.MemoryFull()
}

// startHeld starts the held commands: as one block if there are both reads and writes.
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

// answerMixed appends the replies to a mixed block. If the block did not enter the log, because the disk is full or the
// leader changed, its reads are answered as ordinary reads. They must not see writes that were sent after them, so that
// happens only if all later calls have failed too.
func (c *connection) answerMixed(ctx context.Context, i int, o outcome) {
	p := &c.pipeline
	form := &p.calls[i].form
	if o.err == nil {
		answers, _, _ := block.ParseAnswers(o.answer) // a mixed block has no guard, and appendAnswers reports missing responses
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

// noneApplied reports whether call i, which ended with o, and all later calls are certainly not applied.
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
