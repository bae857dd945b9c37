package drive

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/transport"
)

// Commands that reach a follower travel to the leader in request frames of the transport, one hop and never further,
// and come back with a definite outcome for each:
//
//	forward: u64 id │ uvarint commands │ command × commands
//	reply:   u64 id │ uvarint commands │ end × commands
//	end:     u8 outcome │ uvarint index │ uvarint length │ bytes
//
// Integers are little endian. A command is encoded as in an entry of the log, so that one of a session stays one;
// bytes is the answer, or the text of the error.

// Forward is a frame of calls that another node has, and has not answered yet.
type Forward struct {
	to    uint64
	group *Group
	calls []*Call
	since int64 // as Peers.Ticks
	kind  transport.Kind
}

// Forwards keeps the frames that wait for a reply, as Requests does. They are bounded by admission.
type Forwards interface {
	Add(Forward) (id uint64)
	Take(id uint64, wanted func(Forward) bool) (Forward, bool)
	TakeAll(wanted func(Forward) bool) []Forward
}

// forward asks the leader to propose commands. While the leader misses its beats the commands wait here: what was sent
// to a leader that turns out to be gone has an unknown outcome.
func (d *Driver) forward(leader uint64, proposals []replica.Proposal) {
	if d.Node.Lags(leader) {
		d.core.Return(proposals)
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
	d.core.Return(unsent)
}

// sendCalls takes calls and sends them, in frames of about EntryBytes. It returns those that were surely not sent.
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

// sendFrame sends calls in one frame. It reports false when they were surely not sent and are still the caller's.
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
	// From here on the loss of the peer may end the calls, whose memory then serves others.
	id := forwards.Add(Forward{to: to, group: g, calls: calls, since: g.Node.Peers.Ticks(), kind: kind})
	binary.LittleEndian.PutUint64(payload, id)
	if err := g.Node.Network.Send(to, g.ID, kind, payload); err == nil {
		return true
	}
	_, mine := forwards.Take(id, func(Forward) bool { return true })
	return !mine
}

// frame is calls that another node has forwarded. It collects their ends and then replies.
type frame struct {
	node       *Node
	kind       transport.Kind
	group      uint64
	from       uint64
	id         uint64
	since      int64 // when it came, as Peers.Ticks
	calls      []*Call
	unfinished atomic.Int64
}

// HearForward takes a frame of commands from a peer; g is nil when the group does not run here.
//
// What it brings has room of its own, as much as this node's own commands. It cannot wait for room, and so would get
// none while there are always others that do.
func (n *Node) HearForward(g *Group, group, from uint64, kind transport.Kind, payload []byte) error {
	answer, err := n.readFrame(g, group, from, kind, payload)
	if err != nil {
		return err
	}
	proposals := make([]replica.Proposal, 0, len(answer.calls))
	for _, c := range answer.calls {
		if answer.admit(g, c) {
			proposals = append(proposals, c)
		}
	}
	if len(proposals) > 0 && !g.Env.Post(Mail{Kind: MailCommands, Calls: proposals}) {
		finishAll(proposals, g.StopError())
	}
	return nil
}

// admit admits a call of the frame, or refuses it. Only a leader takes reads, and no node takes a [KindPass].
func (f *frame) admit(g *Group, c *Call) bool {
	if g == nil || f.kind == KindPass || f.kind == KindQuery && !g.Leads() {
		c.Refuse(&NotLeaderError{})
		return false
	}
	err := g.Check(c, f.kind != KindQuery)
	if err == nil {
		err = g.Env.Admit(c)
	}
	if err != nil {
		c.Refuse(err)
		return false
	}
	return true
}

// readFrame reads the calls of a frame.
func (n *Node) readFrame(g *Group, group, from uint64, kind transport.Kind, payload []byte) (*frame, error) {
	d := codec.NewReader(payload)
	f := &frame{node: n, group: group, from: from, id: d.U64(), kind: kind, since: n.Peers.Ticks()}
	count := d.Uvarint()
	if d.Failed() || count == 0 || count > uint64(len(payload)) {
		return nil, ErrFrame
	}
	for range count { // the count may be a lie: memory grows with what is there
		c := &Call{Group: g, frame: f}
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

// replyIfLast counts the end of one call; the last one sends the reply.
func (f *frame) replyIfLast() {
	if f.unfinished.Add(-1) > 0 {
		return
	}
	payload := f.encode(encodeOutcome)
	err := f.node.Network.Send(f.from, f.group, KindReply, payload)
	if err == nil {
		return
	}
	// Perhaps the answers are too large for a frame. The asker gets those that fit, and learns of the others that it
	// will not get them; if it does not learn even that, it gives up by itself.
	f.node.Log.Warn("reply not sent", "to", f.from, "group", f.group, "bytes", len(payload), "err", err)
	room := replyBytesMax
	payload = f.encode(func(c *Call) (byte, []byte) {
		reply, body := encodeOutcome(c)
		if len(body) > room {
			return replyUnknown, []byte(err.Error())
		}
		room -= len(body)
		return reply, body
	})
	_ = f.node.Network.Send(f.from, f.group, KindReply, payload)
}

// replyBytesMax is how many bytes of answers surely fit a frame.
const replyBytesMax = 32 << 20

// encodeOutcome is how the end of a call is told.
func encodeOutcome(c *Call) (reply byte, body []byte) {
	if c.Err != nil {
		return replyOf(c.Err), []byte(c.Err.Error())
	}
	return replyApplied, c.Result.Answer
}

func (f *frame) encode(end func(*Call) (reply byte, body []byte)) []byte {
	payload := binary.LittleEndian.AppendUint64(nil, f.id)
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

// HearReply ends forwarded calls by the answer of the node that had them.
func (n *Node) HearReply(from uint64, payload []byte) error {
	d := codec.NewReader(payload)
	id, count := d.U64(), d.Uvarint()
	f, ok := n.Forwards.Take(id, func(f Forward) bool { return f.to == from })
	if !ok {
		return nil // ended before, by the loss of the connection or by its age
	}
	if count != uint64(len(f.calls)) {
		d.Fail()
	}
	var again []replica.Proposal
	var reads []*Call
	for _, c := range f.calls {
		reply, index, body := d.U8(), d.Uvarint(), d.Bytes()
		elsewhere := leaderless(reply) || repliedError(reply) == ErrOverloaded
		switch {
		case d.Failed():
			c.Finish(Result{}, UnknownFor("the leader's reply is malformed"))
		case reply == replyApplied:
			c.Finish(Result{Index: index, Answer: body}, nil)
		case f.kind == KindQuery && elsewhere:
			reads = append(reads, c)
		case c.Retry && elsewhere:
			c.Unclaim()
			again = append(again, c)
		case leaderless(reply):
			c.Finish(Result{}, &NotLeaderError{Leader: f.group.Leader.Load()})
		case repliedError(reply) != nil:
			c.Finish(Result{}, fmt.Errorf("%w (leader: %s)", repliedError(reply), body))
		default:
			c.Finish(Result{}, UnknownFor(fmt.Sprintf("the leader answered with code %d", reply)))
		}
	}
	if len(reads) > 0 {
		f.group.readsGoTo.CompareAndSwap(from, raft.None)
	}
	f.group.askAgain(reads)
	f.group.retry(again)
	if d.Failed() {
		return ErrFrame
	}
	return nil
}

// LoseForwards ends what was forwarded to a peer whose connection broke: it may or may not have arrived.
func (n *Node) LoseForwards(peer uint64) {
	n.failForwards(func(f Forward) bool { return f.to == peer }, "the connection to the leader broke")
}

// CloseForwards ends everything that was forwarded.
func (n *Node) CloseForwards() {
	n.failForwards(func(Forward) bool { return true }, "this node is closing")
}

// expireForwards ends what was forwarded to a node that will not reply soon: one that was replaced as the leader and
// lags, or has had time to reply since; one that is silent for so long that it would have been replaced if a majority
// could; and one that cannot send its reply. A leader that hands over replies to what it has taken. The commands may
// have been applied, and a node that goes on may yet propose them.
func (n *Node) expireForwards() {
	now, timeout, patience := n.Peers.Ticks(), int64(n.ElectionTicks), n.patience()
	n.failForwards(func(f Forward) bool {
		if now-f.since > 2*patience {
			return true
		}
		leader, since := f.group.Leader.Load(), now-f.group.LeaderSince.Load()
		// The frame may have gone to a newer leader, which the group cannot publish while the disk hangs: see redirect.
		toNewer := now-f.since < since
		if leader == raft.None || leader == f.to || toNewer {
			return n.Peers.silence(f.to) >= 2*timeout
		}
		return n.Lags(f.to) || since >= patience
	}, "there was no reply in time")
}

// patience is for how many ticks a node that is alive is waited for once it does not lead any more: its disk may hang, or
// its state machine. The log may have a sync under way when a command comes, and then one for the command.
func (n *Node) patience() int64 { return max(5*int64(n.ElectionTicks), int64(n.SyncTimeout/n.Tick)) }

func (n *Node) failForwards(end func(Forward) bool, why string) {
	for _, f := range n.Forwards.TakeAll(end) {
		if f.kind == KindQuery {
			f.group.askAgain(f.calls)
			continue
		}
		for _, c := range f.calls {
			c.Finish(Result{}, UnknownFor(why))
		}
	}
}

// isGivenUp reports whether the node that has sent the frame surely does not wait for the reply any more: see expireForwards.
func (f *frame) isGivenUp() bool { return f.node.Peers.Ticks()-f.since > 2*f.node.patience() }
