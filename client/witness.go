package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// A load balancer pins each connection to one node. So if the peer's connection leads to the monitored node, the witness is queried on
// a spare connection to the same address, which is redialed until it reaches another node.

// maxMisses limits consecutive redials, because an address may lead to only one node. They resume after missPause, or after
// switchPeriod if the node has no leader: a balancer with client affinity selects another node only when its health check has failed.
const (
	maxMisses = 4
	missPause = time.Minute
)

var errMissed = errors.New("the connection has not returned the view of another node")

// queryView returns a witness's view of the monitored group. node is the member ID of the monitored node, or 0 if it is unknown.
func (p *peer) queryView(ctx context.Context, m *leaderMonitor, node uint64) (wire.View, error) {
	timeout := p.options.Timeout
	conn, _ := p.current()
	isSpare := conn == m.conn || conn != nil && node != 0 && conn.view().Node == node
	if isSpare { // it may reach the silent node too, so do not wait long
		p, timeout = p.spare(), m.conn.redialTimeout()
	}
	if err := p.recentDialFailure(); err != nil {
		return wire.View{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := p.dial(ctx, ctx)
	if err != nil {
		return wire.View{}, err
	}
	reply, err := p.roundTrip(ctx, wire.LeaderProbe(0, m.group))
	if err != nil {
		if isSpare {
			p.retire(conn)
		}
		return wire.View{}, err
	}
	view, ok := wire.ParseView(&reply)
	pause := missPause
	if m.conn.view().Leader == 0 {
		pause = switchPeriod
	}
	switch {
	case ok && view.Node != node:
		p.misses.Store(0)
		return view, nil
	case !isSpare: // the next poll uses the spare
		return wire.View{}, errMissed
	case p.misses.Load() >= maxMisses && p.sinceDial() < pause:
		return wire.View{}, errMissed
	}
	if p.retire(conn) { // the monitors of several shards may share the connection
		p.misses.Add(1)
	}
	return wire.View{}, errMissed
}

// redialTimeout limits the setup of another connection to the same address, which may reach the same silent node.
func (c *connection) redialTimeout() time.Duration { return 2*silenceStep + 4*c.setupTime }

// mayReachAnotherNode reports whether a new connection is worth trying: the address may belong to a load balancer, and was not dialed
// within switchPeriod.
func (p *peer) mayReachAnotherNode(conn *connection) bool {
	return p.mayBeBalancer(conn) && p.sinceDial() >= switchPeriod
}

// mayBeBalancer reports whether conn has reached a node that advertises another address than the peer's.
func (p *peer) mayBeBalancer(conn *connection) bool {
	view := conn.view()
	return view.Node != 0 && view.Address != p.address
}

func (p *peer) sinceDial() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.mu.dialledAt)
}

// view returns the node's latest view of any group.
func (c *connection) view() wire.View {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.lastView
}

// spare returns the peer that holds the spare connection, and creates it if needed.
func (p *peer) spare() *peer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.spare == nil {
		p.mu.spare = newPeer(p.client, p.address, p.options)
		p.mu.spare.mu.closed = p.mu.closed
	}
	return p.mu.spare
}

// promoteSpare makes the spare connection take new requests instead of old. If it returns true, the caller must retire old.
func (p *peer) promoteSpare(old *connection) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	spare := p.mu.spare
	if p.mu.conn != old || old.broken() || spare == nil || p.mu.closed {
		return false
	}
	spare.mu.Lock()
	defer spare.mu.Unlock()
	p.mu.conn, spare.mu.conn = spare.mu.conn, nil
	p.mu.retired = append(slices.DeleteFunc(p.mu.retired, (*connection).broken), old)
	return true
}
