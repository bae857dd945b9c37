package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// peer is what the transport knows of another node: where it is, the streams to it, and how
// they fare. It lives from SetPeer, or the peer's first handshake, to RemovePeer.
type peer struct {
	id       uint64
	lanes    [laneCount]*lane
	notifier *notifier
	ctx      context.Context // ends when the peer is removed or the transport closed
	cancel   context.CancelFunc

	sentFrames, sentBytes         atomic.Uint64
	receivedFrames, receivedBytes atomic.Uint64
	drops, damaged                atomic.Uint64
	dialledBy, refusedBy          atomic.Uint64 // see PeerStats

	mu struct {
		sync.Mutex
		told string // where SetPeer, or else its first handshake, says that it is
		said string // where its newest handshake says that it is; empty before one
		// fallback is where SetFallback says that it may be, or where it has answered a dial for another node.
		fallback string
		// moved is the other address of a peer that was heard to change it: said, when it is not
		// told. It is empty for a peer that others are told to reach elsewhere than it is, as
		// behind a relay, because that says the same all the time. It is also set when another node answers at told.
		moved       string
		tryMoved    bool // the next dial goes to moved
		laneUp      [laneCount]bool
		isRemoved   bool // another peer may have its id: nothing is said of arrivals any more
		incarnation uint64
		// reasons tell why each lane is not connected, by the address that was dialled; there are none while the peer is.
		reasons     map[string][laneCount]string
		lastError   string
		lastErrorAt time.Time
	}
}

// address is where the peer is dialled.
func (p *peer) address() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addressLocked()
}

func (p *peer) addressLocked() string {
	if p.mu.tryMoved {
		return p.mu.moved
	}
	return p.mu.told
}

// setAddress makes the lanes dial the new address at once if it is another one.
func (p *peer) setAddress(address string) {
	p.mu.Lock()
	if address == p.mu.told {
		p.mu.Unlock()
		return
	}
	dialled := p.addressLocked()
	p.mu.told, p.mu.tryMoved = address, false
	if p.mu.moved == address {
		p.mu.moved = "" // else it stays: what is told may be older than what was heard
	}
	p.mu.Unlock()
	if address == dialled {
		return
	}
	for _, l := range p.lanes {
		l.reconnect()
	}
}

// heard notes where the peer says that it is. One that has moved can be a voter of a majority that
// there has to be a leader before other nodes can be told its new address.
func (p *peer) heard(address string) {
	p.mu.Lock()
	before, dialled := p.mu.said, p.addressLocked()
	p.mu.said = address
	switch {
	case address == p.mu.told:
		p.mu.moved, p.mu.tryMoved = "", false
	case before != "" && before != address:
		p.mu.moved = address // dialled once told fails: a peer that was copied may run twice
	}
	isDown := p.mu.laneUp == [laneCount]bool{}
	if address == p.mu.moved && isDown {
		p.mu.tryMoved = true
	}
	// Of two copies neither of which is at told, the one that is connected stays: each would take the lanes from the other for ever.
	isElsewhere := dialled != p.addressLocked() && (isDown || address == p.mu.told)
	p.mu.Unlock()
	if !isElsewhere {
		return
	}
	for _, l := range p.lanes { // which may wait for an answer from where the peer was before, or have one from a copy of it
		l.reconnect()
	}
}

// missed has the next dial of a peer that has moved go to the other of its addresses. A peer has also moved if another node has
// taken its address. It is looked for where it has said that it is, and at its fallback if it has named no other address.
func (p *peer) missed(address string, isTaken bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isTaken && address == p.mu.told {
		for _, other := range []string{p.mu.said, p.mu.fallback} {
			if other != "" && other != address {
				p.mu.moved = other
				break
			}
		}
	}
	if p.mu.moved != "" {
		p.mu.tryMoved = address == p.mu.told
	}
}

// reachedAnother reports whether a dial has failed because another node of the cluster answers at the address, and returns its
// id if that is known. With TLS its certificate shows that before any hello.
func reachedAnother(err error) (id uint64, ok bool) {
	if r, ok := errors.AsType[*refusedError](err); ok {
		return r.node, r.reason == wrongNode || r.reason == ownID
	}
	if wrong, ok := errors.AsType[*certificateError](err); ok {
		return wrong.peer, wrong.isOfAnother
	}
	return 0, false
}

// established records a lane's connection. It reports whether it completes the peer, and has
// told the handler so. The notifier is called under the mutex, so that the handler hears of the
// lanes in the order in which they changed; it does no more than note it.
func (p *peer) established(lane uint8, incarnation uint64) (complete bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.laneUp[lane] = true
	p.mu.incarnation = incarnation
	if !p.connectedLocked() || p.mu.isRemoved {
		return false
	}
	p.mu.reasons = nil
	p.notifier.up(p.id, incarnation)
	return true
}

// down records the end of a lane's connection and tells the handler.
func (p *peer) down(lane uint8) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.laneUp[lane] = false
	if p.mu.isRemoved {
		p.notifier.lost(p.id) // an arrival that was not told yet is that of another peer
		return
	}
	p.notifier.down(p.id)
}

// remove ends everything of the peer, and takes back an arrival that was not told yet.
func (p *peer) remove() {
	p.mu.Lock()
	p.mu.isRemoved = true
	if p.connectedLocked() {
		p.notifier.down(p.id)
	}
	p.mu.Unlock()
	p.cancel()
}

func (p *peer) connected() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.connectedLocked()
}

func (p *peer) connectedLocked() bool {
	return p.mu.laneUp[laneUrgent] && p.mu.laneUp[laneBulk]
}

// broken records why a lane has no connection to an address and reports whether that is news. Both
// lanes usually fail for the same reason, and again on each retry; that is one line.
func (p *peer) broken(lane uint8, address string, err error) (news bool) {
	reason := reasonOf(err)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.lastError, p.mu.lastErrorAt = reason, time.Now()
	reasons := p.mu.reasons[address]
	known := slices.Contains(reasons[:], reason)
	reasons[lane] = reason
	if p.mu.reasons == nil {
		p.mu.reasons = map[string][laneCount]string{}
	}
	p.mu.reasons[address] = reasons
	return !known
}

// received counts a frame.
func (p *peer) received(payload []byte) {
	p.receivedFrames.Add(1)
	p.receivedBytes.Add(uint64(frameHeaderBytes + len(payload)))
}

// lastFailed records why a connection from the peer ended.
func (p *peer) lastFailed(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.lastError, p.mu.lastErrorAt = reasonOf(err), time.Now()
}

// send queues messages on a lane as frames of about batchBytes, all or none, for the next flush.
func (p *peer) send(l *lane, group uint64, messages []*raftpb.Message) {
	if len(messages) == 0 {
		return
	}
	var space [4]item
	items, err := cutFrames(space[:0], group, messages, l.transport.options.MaxFrameBytes)
	if err == nil {
		err = l.queue.push(items...)
	}
	switch {
	case err == nil:
		l.unsent.Store(true)
	case errors.Is(err, ErrNotConnected):
		p.drops.Add(uint64(len(items))) // PeerLost follows when the lane is connected again
	default:
		p.drops.Add(uint64(max(len(items), 1)))
		p.notifier.lost(p.id)
		l.logDrop(group, err)
	}
}

// cutFrames divides messages into frames and appends them to items.
func cutFrames(
	items []item, group uint64, messages []*raftpb.Message, limit int64,
) ([]item, error) {
	aim := min(batchBytes, limit)
	first, cost := 0, int64(0)
	for i, m := range messages {
		if err := checkMessage(m); err != nil {
			return nil, err
		}
		c := costOf(m)
		if c > limit {
			return nil, fmt.Errorf("%w: %v of %d bytes, limit %d",
				ErrFrameTooLarge, m.GetType(), c, limit)
		}
		if i > first && cost+c > aim {
			items = append(items, item{group: group, messages: messages[first:i:i], cost: cost})
			first, cost = i, 0
		}
		cost += c
	}
	return append(items, item{group: group, messages: messages[first:], cost: cost}), nil
}

func (p *peer) stats() PeerStats {
	s := PeerStats{
		ID:             p.id,
		SentFrames:     p.sentFrames.Load(),
		SentBytes:      p.sentBytes.Load(),
		ReceivedFrames: p.receivedFrames.Load(),
		ReceivedBytes:  p.receivedBytes.Load(),
		Drops:          p.drops.Load(),
		Damaged:        p.damaged.Load(),
		DialledBy:      p.dialledBy.Load(),
		RefusedBy:      p.refusedBy.Load(),
	}
	for _, l := range p.lanes {
		s.QueueBytes += l.queue.bytes()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.Address = p.addressLocked()
	s.Connected = p.connectedLocked()
	s.Incarnation = p.mu.incarnation
	s.LastError, s.LastErrorAt = p.mu.lastError, p.mu.lastErrorAt
	return s
}

// reasonOf describes err without the ephemeral ports of net.OpError and net.DNSError, so that the same
// failure reads the same on each retry.
func reasonOf(err error) string {
	if errors.Is(err, io.EOF) {
		return "closed by the peer"
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		if op.Op != "dial" && op.Timeout() {
			return op.Op + ": no progress and no sign of life within the time limit"
		}
		if dns, ok := errors.AsType[*net.DNSError](op.Err); ok {
			parts := strings.Split(dns.Err, ": ") // the last one is the reason, those before it name the socket
			short := *dns
			short.Err = parts[len(parts)-1]
			return op.Op + ": " + short.Error()
		}
		return op.Op + ": " + op.Err.Error()
	}
	return err.Error()
}

// changes remembers what was last said about a subject, so that it is said once.
type changes struct {
	mu struct {
		sync.Mutex
		last map[string]string
	}
}

// changesMax bounds the subjects, which strangers choose by their address. Beyond it all are
// forgotten, which costs repeated lines and nothing else.
const changesMax = 1024

func (c *changes) news(subject, what string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.last == nil || len(c.mu.last) >= changesMax {
		c.mu.last = make(map[string]string)
	}
	last, known := c.mu.last[subject]
	c.mu.last[subject] = what
	return !known || last != what
}

func (t *Transport) logPeer(level slog.Level, message string, p *peer, args ...any) {
	args = append([]any{
		"node", t.options.NodeID, "peer", p.id, "peer_address", p.address(),
	}, args...)
	t.logger.Log(context.Background(), level, message, args...)
}
