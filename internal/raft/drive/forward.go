package drive

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/internal/system/inflight"
	"github.com/connectraft/connect/transport"
)

// A follower forwards commands to the leader in a request frame of the transport. They are never forwarded a second
// time. The reply has an outcome for each command:
//
//	forward: u64 id │ uvarint commands │ command × commands
//	reply:   u64 id │ uvarint commands │ end × commands
//	end:     u8 outcome │ uvarint index │ uvarint length │ bytes
//
// Integers are little endian. A command is encoded as in an entry of the log, including its session;
// bytes is the answer, or the text of the error.

// SentBatch is a frame of calls that this node has sent to another node, which has not replied yet.
type SentBatch struct {
	to     uint64
	group  *Group
	calls  []*Call
	sentAt int64 // as Peers.Ticks
	kind   transport.Kind
}

// Forwards holds the frames that wait for a reply; see [Requests]. Admission bounds their number.
type Forwards interface {
	Add(SentBatch) (id uint64)
	Take(id uint64, wanted func(SentBatch) bool) (SentBatch, bool)
	TakeAll(wanted func(SentBatch) bool) []SentBatch
}

// forward asks the leader to propose commands. While the leader misses its beats the commands wait here, because
// commands sent to a dead leader would have an unknown outcome.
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

// sendCalls claims calls and sends them, in frames of about EntryBytes. It returns the calls that were certainly not
// sent, still claimed.
func (g *Group) sendCalls(to uint64, kind transport.Kind, all []*Call) (unsent []*Call) {
	calls := all[:0]
	for _, c := range all {
		if !c.Claim() {
			c.Finish(Result{}, ErrNoLeader)
			continue
		}
		calls = append(calls, c)
	}
	for len(calls) > 0 {
		n, size := 0, 0
		for n < len(calls) {
			need := calls[n].Command().Size()
			if n > 0 && size+need > g.Node.EntryBytes {
				break
			}
			size += need
			n++
		}
		if !g.sendFrame(to, kind, calls[:n], size) {
			break
		}
		calls = calls[n:]
	}
	return calls
}

// sendFrame sends calls in one frame. It reports false if they were certainly not sent and the caller still owns them.
func (g *Group) sendFrame(to uint64, kind transport.Kind, calls []*Call, size int) bool {
	payload := make([]byte, 8, 8+binary.MaxVarintLen32+size)
	payload = binary.AppendUvarint(payload, uint64(len(calls)))
	for _, c := range calls {
		if kind == KindQuery {
			payload = appendQuery(payload, c)
		} else {
			payload = replica.AppendCommand(payload, c.Command())
		}
	}
	forwards := g.Node.Forwards
	// After Add, a lost connection may finish the calls at any moment, and their memory may be reused.
	id := forwards.Add(SentBatch{to: to, group: g, calls: calls, sentAt: g.Node.Peers.Ticks(), kind: kind})
	binary.LittleEndian.PutUint64(payload, id)
	if err := g.Node.Network.Send(to, g.ID, kind, payload); err == nil {
		return true
	}
	_, mine := forwards.Take(id, func(SentBatch) bool { return true })
	return !mine
}

// receivedBatch holds the calls that another node has forwarded here in one frame. The reply is sent when all have finished.
type receivedBatch struct {
	node       *Node
	kind       transport.Kind
	group      uint64
	from       uint64
	id         uint64
	receivedAt int64 // when it came, as Peers.Ticks
	calls      []*Call
	unfinished atomic.Int64
}

// HandleForward handles a frame of commands from a peer; g is nil if the group does not run here.
//
// Forwarded commands have a budget of their own, as large as that of this node's commands. They cannot wait for room,
// so in a shared budget the local callers, which can wait, would starve them.
func (n *Node) HandleForward(g *Group, group, from uint64, kind transport.Kind, payload []byte) error {
	batch, err := n.readFrame(g, group, from, kind, payload)
	if err != nil {
		return err
	}
	proposals := make([]replica.Proposal, 0, len(batch.calls))
	for _, c := range batch.calls {
		if batch.admit(g, c) {
			proposals = append(proposals, c)
		}
	}
	if len(proposals) > 0 && !g.Events.Post(Event{Kind: EventCommands, Calls: proposals}) {
		finishAll(proposals, g.StopError())
	}
	return nil
}

// admit admits a call of the frame, or refuses it. Only a leader accepts reads, and no node accepts a [KindPass].
func (f *receivedBatch) admit(g *Group, c *Call) bool {
	if g == nil || f.kind == KindPass || f.kind == KindQuery && !g.IsLeader() {
		c.Reject(&NotLeaderError{})
		return false
	}
	err := g.Check(c, f.kind != KindQuery)
	if err == nil {
		err = g.Limiter.Reserve(c)
	}
	if err != nil {
		c.Reject(err)
		return false
	}
	return true
}

// readFrame reads the calls of a frame.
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
	f.unfinished.Store(int64(count))
	return f, nil
}

func (c *Call) readCommand(d *codec.Reader) {
	command := readCommand(d)
	c.Payload, c.System = command.Data, command.System
	if command.Session != 0 {
		c.Session = &SessionCall{ID: command.Session, Sequence: command.Sequence, Acked: command.Acked}
	}
}

// replyIfLast counts one finished call, and sends the reply if it was the last of the frame.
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
	// The answers may be too large for a frame, or for the room in the queue. Send those that fit, and report the others as
	// unknown. If that fails too, the forwarding node times out.
	f.node.Log.Warn("reply not sent", "to", f.from, "group", f.group, "bytes", len(payload), "error", err)
	for _, room := range [...]int{replyBytesMax, inflight.SmallBytes * len(f.calls)} {
		payload = f.encode(func(c *Call) (byte, []byte) {
			reply, body := encodeOutcome(c)
			if len(body) > room {
				return replyUnknown, []byte(err.Error())
			}
			room -= len(body)
			return reply, body
		})
		if f.node.Network.Send(f.from, f.group, KindReply, payload) == nil {
			return
		}
	}
}

// replyBytesMax is how many bytes of answers surely fit a frame.
const replyBytesMax = 32 << 20

// outcomeOverheadBytes is the usual limit of what a reply adds to each answer.
const outcomeOverheadBytes = 16

// sharedBytesMax is the size of a reply up to which its answers share its memory. One answer would keep all of a larger one alive.
const sharedBytesMax = 1 << 20

// encodeOutcome returns the code and the bytes that the reply has for a call.
func encodeOutcome(c *Call) (reply byte, body []byte) {
	if c.Err != nil {
		return replyOf(c.Err), []byte(c.Err.Error())
	}
	return replyApplied, c.Result.Answer
}

func (f *receivedBatch) encode(end func(*Call) (reply byte, body []byte)) []byte {
	size := 0 // an estimate: growing a large reply step by step would allocate several times its size
	for _, c := range f.calls {
		size += len(c.Result.Answer) + outcomeOverheadBytes
	}
	payload := binary.LittleEndian.AppendUint64(make([]byte, 0, outcomeOverheadBytes+min(size, replyBytesMax)), f.id)
	payload = binary.AppendUvarint(payload, uint64(len(f.calls)))
	for _, c := range f.calls {
		reply, body := end(c)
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
	var again []replica.Proposal
	var reads []*Call
	for _, c := range f.calls {
		reply, index, body := d.U8(), d.Uvarint(), d.Bytes()
		elsewhere := isNotLeaderReply(reply) || repliedError(reply) == ErrOverloaded
		switch {
		case d.Failed():
			c.Finish(Result{}, UnknownOutcome("the leader's reply is malformed"))
		case reply == replyApplied:
			if len(payload) > sharedBytesMax && count > 1 {
				body = bytes.Clone(body)
			}
			c.Finish(Result{Index: index, Answer: body}, nil)
		case f.kind == KindQuery && elsewhere:
			reads = append(reads, c)
		case c.Retry && elsewhere:
			c.Unclaim()
			again = append(again, c)
		case isNotLeaderReply(reply):
			c.Finish(Result{}, &NotLeaderError{Leader: f.group.Leader.Load()})
		case repliedError(reply) != nil:
			c.Finish(Result{}, leaderError(reply, string(body)))
		default:
			c.Finish(Result{}, UnknownOutcome(fmt.Sprintf("the leader answered with code %d", reply)))
		}
	}
	if len(reads) > 0 {
		f.group.readForwardTarget.CompareAndSwap(from, raft.None)
	}
	f.group.retryReads(reads)
	f.group.retry(again)
	if d.Failed() {
		return ErrFrame
	}
	return nil
}

// FailForwards fails the calls that were forwarded to a peer whose connection broke. They may or may not have arrived.
func (n *Node) FailForwards(peer uint64) {
	n.failForwards(func(f SentBatch) bool { return f.to == peer }, "the connection to the leader broke")
}

// CloseForwards fails all forwarded calls.
func (n *Node) CloseForwards() {
	n.failForwards(func(SentBatch) bool { return true }, "this node is closing")
}

// expireForwards fails the calls that were forwarded to a node that will not reply soon:
//
//   - Another node leads now, and the old leader lags or has had time to reply. A leader that transfers its leadership
//     still replies to the commands that it has accepted.
//   - The node has been silent for two election timeouts, so a majority would have replaced it if there were one.
//   - The frame is older than twice the patience, for example because the node cannot send its reply.
//
// The outcome is unknown: the commands may have been applied, and the node may yet propose them.
func (n *Node) expireForwards() {
	now, timeout, patience := n.Peers.Ticks(), int64(n.ElectionTicks), n.forwardTimeoutTicks()
	n.failForwards(func(f SentBatch) bool {
		if now-f.sentAt > 2*patience {
			return true
		}
		leader, since := f.group.Leader.Load(), now-f.group.LeaderSince.Load()
		// The frame may have gone to a newer leader, which the group cannot publish while the disk hangs: see redirect.
		toNewer := now-f.sentAt < since
		if leader == raft.None || leader == f.to || toNewer {
			return n.Peers.ticksSinceHeartbeat(f.to) >= 2*timeout
		}
		return n.MissedHeartbeats(f.to) || since >= patience
	}, "there was no reply in time")
}

// forwardTimeoutTicks is for how many ticks this node waits for the reply of a former leader that is still alive. That node's disk
// or state machine may hang. A command may have to wait for a sync that is under way, and then for its own.
func (n *Node) forwardTimeoutTicks() int64 {
	return max(5*int64(n.ElectionTicks), int64(n.SyncTimeout/n.Tick))
}

// failForwards gives up the frames for which end reports true. Their commands fail as unknown, and their reads are
// queued again.
func (n *Node) failForwards(end func(SentBatch) bool, why string) {
	for _, f := range n.Forwards.TakeAll(end) {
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
