package transport

import (
	"cmp"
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

// peer holds the addresses, lanes and statistics of another node. It exists from SetPeer, or the node's first
// handshake, until RemovePeer or ForgetPeer.
type peer struct {
	id       uint64
	lanes    [laneCount]*lane
	notifier *notifier
	ctx      context.Context // ends when the peer is removed or the transport closed
	cancel   context.CancelFunc

	sentFrames, sentBytes         atomic.Uint64
	receivedFrames, receivedBytes atomic.Uint64
	drops, damaged                atomic.Uint64
	dialledBy                     atomic.Uint64 // see PeerStats
	// urgentOnlyPings counts the pings on the urgent lane since it connected, or the bulk lane last made progress.
	urgentOnlyPings atomic.Int64

	mu struct {
		sync.Mutex
		configured string // the address from SetPeer, or else from the peer's handshake
		announced  string // the address in the peer's newest handshake; empty before the first
		// fallback is the address from SetFallback.
		fallback string
		// foundAt is an address at which the peer has answered a dial for another node. It is kept until the
		// peer is connected at configured, or another node answers there.
		foundAt string
		// prefersFallback is set if a dial of foundAt has failed after the last one of fallback.
		prefersFallback bool
		// search is the address from SetAddressHint.
		search string
		// alternate is a second address to dial, or empty. It is set when the peer changes its announced
		// address to one that differs from configured, or when another node answers at configured. A peer
		// behind a relay always announces another address than configured, but never changes it, so it gets no
		// alternate unless mayBeAtLocked says so.
		alternate    string
		useAlternate bool // the next dial goes to alternate
		laneUp       [laneCount]bool
		isRemoved    bool // a new peer may have the same id, so this one reports no PeerUp
		incarnation  uint64
		// failures holds, by dialled address, why each lane is not connected. It is empty while the peer is
		// connected.
		failures    map[string][laneCount]string
		lastError   string
		lastErrorAt time.Time
		// suspect may be a copy of the peer. barred is an address that has refused this node as a copy. See copy.go.
		suspect   suspect
		barred    string
		barredWhy error
	}
}

// address returns the address for the next dial.
func (p *peer) address() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addressLocked()
}

func (p *peer) addressLocked() string {
	if p.mu.useAlternate {
		return p.mu.alternate
	}
	return p.mu.configured
}

// setAddress sets the configured address. If that changes the address to dial, the lanes reconnect at once.
func (p *peer) setAddress(address string) {
	p.mu.Lock()
	if address == p.mu.configured {
		p.mu.Unlock()
		return
	}
	dialled := p.addressLocked()
	p.mu.configured, p.mu.useAlternate = address, false
	if p.mu.alternate == address {
		p.mu.alternate = "" // otherwise keep it: it may be newer than the configured address
	}
	p.mu.Unlock()
	if address == dialled {
		return
	}
	for _, l := range p.lanes {
		l.reconnect()
	}
}

// setAnnounced records the address in the peer's handshake. The transport must follow a peer that has moved
// without waiting for SetPeer: distributing the new address takes a leader, and electing one may take that
// peer's vote.
func (p *peer) setAnnounced(address string) {
	p.mu.Lock()
	before, dialled := p.mu.announced, p.addressLocked()
	p.mu.announced = address
	switch {
	case address == p.mu.configured:
		p.mu.alternate, p.mu.useAlternate = "", false
	case before != "" && before != address, p.mayBeAtLocked(address):
		p.mu.alternate = address // dialled only if configured fails: a copy of the peer may run elsewhere
	}
	isDown := p.mu.laneUp == [laneCount]bool{}
	if address == p.mu.alternate && isDown {
		p.mu.useAlternate = true
	}
	// If two copies of a peer run and neither is at configured, stay with the connected one. Otherwise the
	// lanes would switch between them for ever.
	mustRedial := dialled != p.addressLocked() && (isDown || address == p.mu.configured)
	p.mu.Unlock()
	if !mustRedial {
		return
	}
	for _, l := range p.lanes { // they may be dialling the old address, or be connected to a copy
		l.reconnect()
	}
}

// mayBeAtLocked reports whether this node has a reason of its own to believe that the peer has moved to an address.
func (p *peer) mayBeAtLocked(address string) bool {
	hasReason := p.mu.search != "" || address == p.mu.fallback || address == p.mu.foundAt
	return address != "" && address != p.mu.configured && hasReason
}

func (p *peer) setFoundAt(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.foundAt, p.mu.prefersFallback = address, false
}

// dialFailed alternates between the peer's two addresses, if it has two. isTaken means that another node
// answered at address. If that is the configured address, the peer has moved: the alternate becomes its
// announced address, or else, in turn, where it was found and its fallback. After any other failure it takes a
// reason to try another address.
func (p *peer) dialFailed(address string, isTaken bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if address == p.mu.foundAt && isTaken {
		p.mu.foundAt = ""
	} else if address == p.mu.foundAt || address == p.mu.fallback {
		p.mu.prefersFallback = address == p.mu.foundAt
	}

	// Once the turns have started, they continue even if the other node stops.
	takesTurns := p.mu.alternate != "" && (p.mu.alternate == p.mu.foundAt || p.mu.alternate == p.mu.fallback)
	if (isTaken || takesTurns) && address == p.mu.configured {
		candidates := []string{p.mu.announced, p.mu.foundAt, p.mu.fallback}
		if p.mu.prefersFallback {
			slices.Reverse(candidates[1:])
		}
		for _, other := range candidates {
			if other != "" && other != address {
				p.mu.alternate = other
				break
			}
		}
	}
	if other := cmp.Or(p.mu.announced, p.mu.search); p.mu.alternate == "" && p.mayBeAtLocked(other) {
		p.mu.alternate = other
	}
	if p.mu.alternate != "" {
		p.mu.useAlternate = address == p.mu.configured
	}
}

// reachedAnother reports whether a dial has failed because another node of the cluster answers at the address,
// and returns that node's id if it is known. With TLS the certificate reveals this before the hello.
func reachedAnother(err error) (id uint64, ok bool) {
	if r, ok := errors.AsType[*refusedError](err); ok {
		return r.node, r.reason == wrongNode || r.reason == ownID
	}
	if wrong, ok := errors.AsType[*certificateError](err); ok {
		return wrong.peer, wrong.isOfAnother
	}
	return 0, false
}

// laneConnected records that a lane is connected. If all lanes are, it queues a PeerUp and reports true. It
// calls the notifier under the mutex, so that events are queued in the order in which the lanes changed; the
// notifier does not call the handler there.
func (p *peer) laneConnected(lane uint8, incarnation uint64) (complete bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.laneUp[lane] = true
	p.mu.incarnation = incarnation
	if !p.connectedLocked() || p.mu.isRemoved {
		return false
	}
	p.mu.failures = nil
	if !p.mu.useAlternate {
		p.mu.foundAt = ""
	}
	p.notifier.up(p.id, incarnation)
	return true
}

// laneDisconnected records that a lane's connection has closed, and queues a PeerLost.
func (p *peer) laneDisconnected(lane uint8) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.laneUp[lane] = false
	if p.mu.isRemoved {
		p.notifier.lost(p.id) // a queued PeerUp belongs to a new peer with this id
		return
	}
	p.notifier.down(p.id)
}

// remove stops the peer's lanes and snapshots, and cancels a queued PeerUp.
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

// recordFailure records why a lane has no connection to an address, and reports whether the reason is new. Both
// lanes usually fail for the same reason, and again on each retry; that is logged once.
func (p *peer) recordFailure(lane uint8, address string, err error) (isNew bool) {
	reason := reasonOf(err)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.lastError, p.mu.lastErrorAt = reason, time.Now()
	reasons := p.mu.failures[address]
	known := slices.Contains(reasons[:], reason)
	reasons[lane] = reason
	if p.mu.failures == nil {
		p.mu.failures = map[string][laneCount]string{}
	}
	p.mu.failures[address] = reasons
	return !known
}

// countReceived counts a received frame.
func (p *peer) countReceived(payload []byte) {
	p.receivedFrames.Add(1)
	p.receivedBytes.Add(uint64(frameHeaderBytes + len(payload)))
}

// setLastError records why a connection from the peer ended.
func (p *peer) setLastError(err error) {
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
	items, err := splitFrames(space[:0], group, messages, l.transport.options.MaxFrameBytes)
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

// splitFrames divides messages into frames and appends them to items.
func splitFrames(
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
		Stalled:        p.urgentOnlyPings.Load() > stalledAfterPings,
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
			return op.Op + ": timed out with no data or ping from the peer"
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

// logFilter remembers the last message about each subject, so that a repeated message is logged once.
type logFilter struct {
	mu struct {
		sync.Mutex
		last map[string]string
	}
}

// logSubjectsMax bounds the subjects of a logFilter, since any remote address is one. At the limit all are
// forgotten, which only repeats some log lines.
const logSubjectsMax = 1024

// isNew records message for subject, and reports whether it differs from the previous one.
func (c *logFilter) isNew(subject, message string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.last == nil || len(c.mu.last) >= logSubjectsMax {
		c.mu.last = make(map[string]string)
	}
	last, known := c.mu.last[subject]
	c.mu.last[subject] = message
	return !known || last != message
}

func (t *Transport) logPeer(level slog.Level, message string, p *peer, args ...any) {
	args = append([]any{
		"node", t.options.NodeID, "peer", p.id, "peer_address", p.address(),
	}, args...)
	t.logger.Log(context.Background(), level, message, args...)
}
