package memnet

import (
	"context"
	"net"
	"sync"
)

const (
	// ClientHost is the host of [Network.Dial], and of every address that was not passed to [Network.Host].
	ClientHost = 0
	// MTU is the size of the largest packet that a filter sees. Longer writes are split.
	MTU = 1500
)

// Packet is what a filter sees of the traffic.
type Packet struct {
	// From and To are host IDs.
	From, To uint64
	// Connection identifies the connection, in both directions.
	Connection uint64
	// Data is empty if the packet opens or closes a connection. It must not be modified.
	Data []byte
}

// Involves reports whether a host is the packet's sender or receiver.
func (p Packet) Involves(host uint64) bool { return p.From == host || p.To == host }

// IsPeer reports whether the packet travels between two hosts other than ClientHost.
func (p Packet) IsPeer() bool { return !p.Involves(ClientHost) }

// IsLarge reports whether a path with a slightly smaller MTU, such as a tunnel, would lose the packet.
func (p Packet) IsLarge() bool { return len(p.Data) > MTU-50 }

func (p Packet) reverse() Packet { return Packet{From: p.To, To: p.From, Connection: p.Connection} }

// Host is a dialer whose packets come from one host.
type Host struct {
	network *Network
	id      uint64
}

// Host assigns listening addresses to a host, and returns the host's dialer. Open connections are not affected.
func (n *Network) Host(id uint64, addresses ...string) Host {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.hosts == nil {
		n.hosts = map[string]uint64{}
	}
	for _, address := range addresses {
		n.hosts[address] = id
	}
	return Host{n, id}
}

// DialContext is like [Network.DialContext].
func (h Host) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return h.network.dial(ctx, h.id, address)
}

// Drop replaces the filter that selects the packets to lose. nil selects none.
//
// As in TCP, a lost packet blocks the later ones in its direction of the connection, and a dial blocks while either
// direction is lost. Each call of Drop retransmits the lost packets through the new filter, and nothing else does.
//
// The filter runs concurrently, on the senders' goroutines. It may sleep, to simulate a slow link.
func (n *Network) Drop(isDropped func(Packet) bool) {
	var next *filter
	if isDropped != nil {
		next = &filter{isDropped: isDropped}
	}

	if previous := n.filter.Swap(next); previous != nil {
		for _, lost := range previous.remove() {
			n.transmit(lost.packet, lost.deliver)
		}
	}
}

// transmit calls deliver when a packet passes the filter, which is either now or during a later call of Drop.
func (n *Network) transmit(p Packet, deliver func()) {
	for f := n.filter.Load(); f != nil && f.isDropped(p); f = n.filter.Load() {
		if f.retain(transmission{p, deliver}) {
			return
		}
	}
	deliver()
}

// filter holds the packets that one argument of Drop has selected.
type filter struct {
	isDropped func(Packet) bool

	mu        sync.Mutex
	lost      []transmission
	isRemoved bool
}

type transmission struct {
	packet  Packet
	deliver func()
}

// retain stores a packet for retransmission. It reports false if the filter has been replaced meanwhile.
func (f *filter) retain(t transmission) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.isRemoved {
		return false
	}
	f.lost = append(f.lost, t)
	return true
}

// remove marks the filter as replaced, and returns its packets.
func (f *filter) remove() []transmission {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.isRemoved = true
	return f.lost
}
