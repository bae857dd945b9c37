package drive

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/internal/system/inflight"
	"github.com/connectraft/connect/transport"
)

// A follower forwards commands to the leader in its own request frame instead of raft's MsgProp, so that it receives an outcome
// for each command:
//
//  1. Driver.forward sends the commands.
//  2. On the leader, Node.HandleForward creates a Call for each command and proposes it. It is never forwarded a second time.
//  3. When all of these calls have finished, receivedBatch.replyIfLast sends the reply.
//  4. On the follower, Node.HandleReply finishes the original calls, without waiting for the follower to apply the entries.
//
// The frames are:
//
//	forward: u64 id │ uvarint count │ command × count │ sender × count
//	sender:  uvarint user │ Key.Canonical, if the command has a key
//	reply:   u64 id │ uvarint count │ outcome × count
//	outcome: u8 code │ uvarint index │ uvarint length │ bytes
//
// Integers are little endian. A command is encoded as in a log entry, including its session. bytes is the response or the
// error text. The senders are omitted if no command has a user or a key.

// SentBatch holds the calls that this node has forwarded in one frame, until the reply arrives.
type SentBatch struct {
	to     uint64
	group  *Group
	calls  []*Call
	sentAt int64 // in ticks
	kind   transport.Kind
}

// Forwards tracks the batches that are awaiting a reply; see [Requests]. The Limiter bounds their number.
//
// Invariant: the goroutine that removes a batch owns its calls, and must finish or retry each of them.
type Forwards interface {
	Add(SentBatch) (id uint64)
	Take(id uint64, wanted func(SentBatch) bool) (SentBatch, bool)
	TakeAll(wanted func(SentBatch) bool) []SentBatch
}

// forward sends commands to the leader, which continues in [Node.HandleForward].
//
// Nodes exchange liveness heartbeats independently of Raft (peers.go). If the leader's heartbeats have stopped, the commands stay queued,
// because commands that are sent to a dead leader have an unknown outcome.
func (d *Driver) forward(leader uint64, proposals []replica.Proposal) {
	if d.Node.MissedHeartbeats(leader) {
		d.core.Requeue(proposals)
		return
	}
	calls := make([]*Call, 0, len(proposals))
	for _, p := range proposals {
		calls = append(calls, p.(*Call))
	}
	calls = d.sendCalls(leader, KindForward, calls)
	if len(calls) == 0 {
		return
	}
	unsent := make([]replica.Proposal, 0, len(calls))
	for _, c := range calls {
		c.Unclaim()
		unsent = append(unsent, c)
	}
	d.core.Requeue(unsent)
}

// limitDelayTicks is about how long a leader takes to commit new writes, measure their backlog, and set its write limit.
const limitDelayTicks = 3

// takeRetries removes and returns the calls to retry in this tick, usually oldest first. It limits the commands that wait for an
// overloaded leader, which would admit all of them as soon as its backlog is empty. Those that stay do not delay new commands.
func (d *Driver) takeRetries() (due []replica.Proposal) {
	for _, p := range d.retries {
		c := p.(*Call)
		c.firstRetryAt = cmp.Or(c.firstRetryAt, d.Node.Peers.Ticks())
	}
	slices.SortStableFunc(d.retries, func(a, b replica.Proposal) int {
		return cmp.Compare(a.(*Call).firstRetryAt, b.(*Call).firstRetryAt)
	})
	if len(d.retries) > 0 && d.isAboutToTimeOut(d.retries[0].(*Call)) {
		slices.Reverse(d.retries) // otherwise every command would be admitted too late
	}

	limit := (d.WriteCapacity() + limitDelayTicks - 1) / limitDelayTicks
	var held []replica.Proposal
	for _, p := range d.retries {
		c, isFull := p.(*Call), limit > 0 && int64(len(due)) >= limit
		if isFull && c.awaitsCapacity && !c.System && !c.Withdrawn() {
			held = append(held, p)
		} else {
			due = append(due, p)
		}
	}
	d.retries, d.heldRetries = held, len(held)
	return due
}

// isAboutToTimeOut reports whether a retried call has less of the request timeout left than the third that an overloaded leader
// needs; see WriteCapacity. A call that outlasts the timeout has a later deadline.
func (d *Driver) isAboutToTimeOut(c *Call) bool {
	left := d.Node.RequestTimeout - time.Duration(d.Node.Peers.Ticks()-c.firstRetryAt)*d.Node.Tick
	return left >= 0 && left < d.Node.RequestTimeout/3
}

// separateFramesMax limits the frames in which one sendCalls retries a single command.
const separateFramesMax = 256

// sendCalls claims calls and sends them, in frames of about EntryBytes. It returns the calls that were certainly not
// sent, still claimed.
//
// Commands that wait for an overloaded leader get its capacity in order: new ones queue behind them until the next tick, and the
// oldest get a frame each. In a shared frame, a rejection would not return until the admitted commands were applied.
func (d *Driver) sendCalls(to uint64, kind transport.Kind, all []*Call) (unsent []*Call) {
	hasQueue := kind == KindForward && len(d.retries) > d.heldRetries && d.retries[d.heldRetries].(*Call).awaitsCapacity
	calls := all[:0]
	for _, c := range all {
		if hasQueue && c.Retry && !c.System && !c.awaitsCapacity {
			c.awaitsCapacity = true
			d.retries = append(d.retries, c)
			continue
		}
		if !c.Claim() {
			c.Finish(Result{}, ErrNoLeader) // the caller has canceled, and never sees this error
			continue
		}
		calls = append(calls, c)
	}

	for frames := 0; len(calls) > 0; frames++ {
		isSeparate := calls[0].awaitsCapacity && frames < separateFramesMax
		n, size := 0, 0
		for n < len(calls) {
			need := calls[n].Command().Size()
			if n > 0 && (isSeparate || size+need > d.Node.EntryBytes) {
				break
			}
			size += need
			n++
		}
		if !d.sendFrame(to, kind, calls[:n], size) {
			break
		}
		calls = calls[n:]
	}
	return calls
}

// sendFrame sends calls in one frame. It reports false if they were certainly not sent and the caller still owns them.
func (d *Driver) sendFrame(to uint64, kind transport.Kind, calls []*Call, size int) bool {
	payload := make([]byte, 8, 8+binary.MaxVarintLen32+size)
	payload = binary.AppendUvarint(payload, uint64(len(calls)))
	for _, c := range calls {
		if kind == KindQuery {
			payload = appendQuery(payload, c)
		} else {
			payload = replica.AppendCommand(payload, c.Command())
		}
	}
	payload = appendSenders(payload, calls)
	forwards := d.Node.Forwards
	// After Add, a lost connection may finish the calls at any moment, and their memory may be reused.
	id := forwards.Add(SentBatch{to: to, group: d.Group, calls: calls, sentAt: d.Node.Peers.Ticks(), kind: kind})
	binary.LittleEndian.PutUint64(payload, id)
	if err := d.Node.Network.Send(to, d.ID, kind, payload); err == nil {
		return true
	}
	// If Take fails, failForwards has already taken over the calls, so the caller must treat them as sent.
	_, stillOwned := forwards.Take(id, func(SentBatch) bool { return true })
	return !stillOwned
}

// receivedBatch holds the calls that another node has forwarded here in one frame. The reply is sent when all have finished.
type receivedBatch struct {
	node       *Node
	kind       transport.Kind
	group      uint64
	from       uint64
	id         uint64
	receivedAt int64 // in ticks
	calls      []*Call
	unfinished atomic.Int64
}

// HandleForward admits the commands that a follower has forwarded, and posts them to the event loop, which continues in
// [Driver.Step]. g is nil if the group is not running on this node.
//
// Forwarded commands have a separate in-flight limit, equal to the limit for local commands. They cannot wait for capacity,
// so under a shared limit the waiting local callers would starve them.
func (n *Node) HandleForward(g *Group, group, from uint64, kind transport.Kind, payload []byte) error {
	batch, err := n.readFrame(g, group, from, kind, payload)
	if err != nil {
		return err
	}
	proposals := make([]replica.Proposal, 0, len(batch.calls))
	for _, c := range batch.calls {
		if err := batch.admit(g, c); err != nil {
			c.Reject(err)
			continue
		}
		proposals = append(proposals, c)
	}
	if len(proposals) == 0 {
		return nil
	}
	if !g.Events.Post(Event{Kind: EventCommands, Calls: proposals}) {
		finishAll(proposals, g.StopError())
	}
	return nil
}

// admit checks a forwarded call and reserves capacity for it.
func (f *receivedBatch) admit(g *Group, c *Call) error {
	if g == nil {
		return &NotLeaderError{}
	}
	isRead := f.kind == KindQuery
	if isRead && !g.IsLeader() {
		return &NotLeaderError{}
	}
	if err := g.checkDispatched(c); err != nil {
		return err
	}
	return g.Limiter.Reserve(c)
}

// readFrame decodes a frame of forwarded calls.
func (n *Node) readFrame(g *Group, group, from uint64, kind transport.Kind, payload []byte) (*receivedBatch, error) {
	d := codec.NewReader(payload)
	f := &receivedBatch{node: n, group: group, from: from, id: d.U64(), kind: kind, receivedAt: n.Peers.Ticks()}
	count := d.Uvarint()
	if d.Failed() || count == 0 || count > uint64(len(payload)) {
		return nil, ErrFrame
	}
	for range count { // count is untrusted, so allocate only for calls that were read
		c := &Call{Group: g, batch: f}
		if kind == KindQuery {
			c.readQuery(&d)
		} else {
			c.readCommand(&d)
		}
		if d.Failed() {
			return nil, ErrFrame
		}
		f.calls = append(f.calls, c)
	}
	readSenders(&d, f.calls)
	if d.Failed() {
		return nil, ErrFrame
	}
	f.unfinished.Store(int64(count))
	return f, nil
}

func (c *Call) readCommand(d *codec.Reader) {
	command := readCommand(d)
	c.Payload, c.System, c.Key = command.Data, command.System, command.Key
	if c.Key != nil {
		c.Key.Canonical = c.Key.ID // unless the frame has senders
	}
	if command.Session != 0 {
		c.Session = &SessionCall{ID: command.Session, Sequence: command.Sequence, Acked: command.Acked}
	}
}

func appendSenders(dst []byte, calls []*Call) []byte {
	if !slices.ContainsFunc(calls, func(c *Call) bool { return c.User != 0 || c.Key != nil }) {
		return dst
	}
	for _, c := range calls {
		dst = binary.AppendUvarint(dst, uint64(c.User))
		if c.Key != nil {
			dst = append(dst, c.Key.Canonical[:]...)
		}
	}
	return dst
}

func readSenders(d *codec.Reader, calls []*Call) {
	if d.Done() {
		return
	}
	for _, c := range calls {
		c.User = idempotency.User(d.Uvarint())
		if c.Key != nil {
			copy(c.Key.Canonical[:], d.Take(16))
		}
	}
}

// replyIfLast records that one call has finished. After the last call it sends the reply, and the follower continues in
// [Node.HandleReply].
func (f *receivedBatch) replyIfLast() {
	if f.unfinished.Add(-1) > 0 {
		return
	}
	defer func() {
		for _, c := range f.calls {
			c.ReleaseResponse() // the queue of the transport has its own limit
		}
	}()
	payload := f.encode(encodeOutcome)
	err := f.node.Network.Send(f.from, f.group, KindReply, payload)
	if err == nil {
		return
	}
	// The reply may exceed the frame size limit or the free space in the send queue. Send the responses that fit. Of the rest,
	// dispatchers retry their reads, and other calls have an unknown outcome. If that also fails, the follower times out.
	f.node.Logger.Warn("failed to send reply to forwarded requests", "to", f.from, "group", f.group, "bytes", len(payload), "error", err)
	for _, remaining := range [...]int{replyBytesMax, inflight.SmallBytes * len(f.calls)} {
		payload = f.encode(func(c *Call) (byte, []byte) {
			reply, body := encodeOutcome(c)
			switch {
			case len(body) <= remaining:
				remaining -= len(body)
			case !c.isForwardedShardRead():
				return replyUnknown, []byte(err.Error())
			case c.Err == nil:
				return replyOf(ErrOverloaded), nil
			}
			return reply, body
		})
		if f.node.Network.Send(f.from, f.group, KindReply, payload) == nil {
			return
		}
	}
}

// replyBytesMax is a total response size that always fits in one frame.
const replyBytesMax = 32 << 20

// outcomeOverheadBytes estimates the encoding overhead of each response in a reply.
const outcomeOverheadBytes = 16

// sharedBytesMax is the largest reply whose responses alias the frame's buffer. Responses in a larger reply are copied, so
// that retaining one of them does not retain the whole buffer.
const sharedBytesMax = 1 << 20

// encodeOutcome returns the reply code and the body for a finished call.
func encodeOutcome(c *Call) (reply byte, body []byte) {
	if c.Err != nil {
		return replyOf(c.Err), []byte(c.Err.Error())
	}
	return replyApplied, c.Result.Answer
}

func (f *receivedBatch) encode(outcome func(*Call) (reply byte, body []byte)) []byte {
	size := 0 // an estimate: growing a large reply step by step would allocate several times its size
	for _, c := range f.calls {
		size += len(c.Result.Answer) + outcomeOverheadBytes
	}
	payload := binary.LittleEndian.AppendUint64(make([]byte, 0, outcomeOverheadBytes+min(size, replyBytesMax)), f.id)
	payload = binary.AppendUvarint(payload, uint64(len(f.calls)))
	for _, c := range f.calls {
		reply, body := outcome(c)
		payload = append(payload, reply)
		payload = binary.AppendUvarint(payload, c.Result.Index)
		payload = binary.AppendUvarint(payload, uint64(len(body)))
		payload = append(payload, body...)
	}
	return payload
}

// HandleReply finishes or retries forwarded calls according to the reply.
func (n *Node) HandleReply(from uint64, payload []byte) error {
	d := codec.NewReader(payload)
	id, count := d.U64(), d.Uvarint()
	f, ok := n.Forwards.Take(id, func(f SentBatch) bool { return f.to == from })
	if !ok {
		return nil // already failed, by a lost connection or a timeout
	}
	if count != uint64(len(f.calls)) {
		d.Fail()
	}
	var retries []replica.Proposal
	var reads []*Call
	for _, c := range f.calls {
		reply, index, body := d.U8(), d.Uvarint(), d.Bytes()
		retryable := isNotLeaderReply(reply) || repliedError(reply) == ErrOverloaded
		switch {
		case d.Failed():
			c.Finish(Result{}, UnknownOutcome("the leader's reply is malformed"))
		case reply == replyApplied && index < c.Level.Index:
			if f.group.IsDispatcher() {
				f.group.Applier.applied.Store(index) // for Call.withdrawnError
			}
			reads = append(reads, c)
		case reply == replyApplied:
			if len(payload) > sharedBytesMax && count > 1 {
				body = bytes.Clone(body)
			}
			c.Finish(Result{Index: index, Answer: body}, nil)
		case f.kind == KindQuery && retryable:
			reads = append(reads, c)
		case c.Retry && retryable:
			c.awaitsCapacity = n.RequestTimeout > 0 && !isNotLeaderReply(reply)
			c.Unclaim()
			retries = append(retries, c)
		case isNotLeaderReply(reply):
			c.Finish(Result{}, &NotLeaderError{Leader: f.group.Leader.Load()})
		case repliedError(reply) != nil:
			c.Finish(Result{}, leaderError(reply, string(body)))
		default:
			c.Finish(Result{}, UnknownOutcome(fmt.Sprintf("the leader replied with unknown code %d", reply)))
		}
	}
	if len(reads) > 0 {
		f.group.readForwardTarget.CompareAndSwap(from, raft.None)
	}
	f.group.retryReads(reads)
	f.group.retry(retries)
	if d.Failed() {
		return ErrFrame
	}
	return nil
}

// FailForwards fails the calls that were forwarded to a peer whose connection broke. They may or may not have arrived.
func (n *Node) FailForwards(peer uint64) {
	n.failForwards(func(f SentBatch) bool { return f.to == peer }, "the connection to the leader was lost")
}

// CloseForwards fails all forwarded calls.
func (n *Node) CloseForwards() {
	n.failForwards(func(SentBatch) bool { return true }, "this node is closing")
}

// expireForwards fails forwarded calls whose reply is no longer expected. That is the case if:
//
//   - The leader has changed, and the old leader has missed heartbeats, has a stalled disk, or has not replied within
//     forwardTimeoutTicks. A leader that transfers leadership still replies to the commands that it has accepted.
//   - The recipient has sent no heartbeat for two election timeouts, and no new leader has been elected.
//   - The batch is older than twice forwardTimeoutTicks, for example because the recipient could not send its reply.
//
// The outcome is unknown: the commands may have been applied, or may still be proposed.
func (n *Node) expireForwards() {
	now, electionTimeout, forwardTimeout := n.Peers.Ticks(), int64(n.ElectionTicks), n.forwardTimeoutTicks()
	n.failForwards(func(f SentBatch) bool {
		if now-f.sentAt > 2*forwardTimeout {
			return true
		}
		leader, leaderAge := f.group.Leader.Load(), now-f.group.LeaderSince.Load()
		// View.Leader can be out of date while the disk is stalled (see forwardQueued). So a batch that was sent after the last
		// published leader change may have gone to a newer leader.
		sentAfterChange := now-f.sentAt < leaderAge
		if leader == raft.None || leader == f.to || sentAfterChange {
			return n.Peers.TicksSinceHeartbeat(f.to) >= 2*electionTimeout
		}
		isStalled := n.Peers.Alive(f.to) && !n.Peers.SyncsWithin(f.to, n.SyncTimeout)
		return n.MissedHeartbeats(f.to) || isStalled || leaderAge >= forwardTimeout
	}, "timed out waiting for the leader's reply")
}

// forwardTimeoutTicks returns how long this node waits for a reply from a former leader that is still alive, but whose state
// machine may be stalled. A command may have to wait for an fsync in progress, and then for its own fsync.
func (n *Node) forwardTimeoutTicks() int64 {
	return max(5*int64(n.ElectionTicks), int64(n.SyncTimeout/n.Tick))
}

// failForwards aborts the batches that match. Their commands fail with an unknown outcome, and their reads are retried.
func (n *Node) failForwards(match func(SentBatch) bool, why string) {
	for _, f := range n.Forwards.TakeAll(match) {
		if f.kind == KindQuery {
			f.group.retryReads(f.calls)
			continue
		}
		for _, c := range f.calls {
			c.Finish(Result{}, UnknownOutcome(why))
		}
	}
}

// isExpired reports whether the forwarding node has certainly stopped waiting for the reply; see expireForwards.
func (f *receivedBatch) isExpired() bool {
	return f.node.Peers.Ticks()-f.receivedAt > 2*f.node.forwardTimeoutTicks()
}
