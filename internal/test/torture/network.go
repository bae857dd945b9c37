package torture

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/test/relay"
)

// network is all links between the nodes of a cluster. Slots are numbered from 0; the node in a slot may
// change.
type network struct {
	flows    [][]*flow // by sender and receiver
	links    [][]*link // by dialler and acceptor
	gateways []*relay.Relay

	mu struct {
		sync.Mutex
		slots map[uint64]int // by id, including former ids
	}
}

// newNetwork makes a gateway for each slot; peers are the addresses that the nodes listen on.
func newNetwork(peers []string) (*network, error) {
	n := &network{}
	n.mu.slots = map[uint64]int{}
	for from := range peers {
		n.flows = append(n.flows, make([]*flow, len(peers)))
		n.links = append(n.links, make([]*link, len(peers)))
		for to := range peers {
			n.flows[from][to] = newFlow(from, to)
		}
	}
	for to, target := range peers {
		for from := range peers {
			if from != to {
				n.links[from][to] = newLink(n.flows[from][to], n.flows[to][from], target)
			}
		}
		g, err := n.startGateway(to)
		if err != nil {
			n.close()
			return nil, err
		}
		n.gateways = append(n.gateways, g)
	}
	return n, nil
}

// assign records which slot the node with that id has.
func (n *network) assign(id uint64, slot int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.slots[id] = slot
}

// slot finds a node by the id that its peers know, which is its replica ID.
func (n *network) slot(id uint64) (slot int, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	slot, ok = n.mu.slots[replicaid.Member(id)]
	return slot, ok
}

func (n *network) close() {
	n.heal()
	for _, g := range n.gateways {
		g.Close()
	}
}

func (n *network) everyLink() (links []*link) {
	for _, row := range n.links {
		for _, l := range row {
			if l != nil {
				links = append(links, l)
			}
		}
	}
	return links
}

// between returns the flows from any of some nodes to any of others.
func (n *network) between(from, to []int) (flows []*flow) {
	for _, a := range from {
		for _, b := range to {
			if a != b {
				flows = append(flows, n.flows[a][b])
			}
		}
	}
	return flows
}

// heal ends every fault.
func (n *network) heal() {
	for _, row := range n.flows {
		for _, f := range row {
			f.setCut(false)
			f.setDelay(0, 0)
			f.setDamage(false)
		}
	}
}

// checkBypass returns an error if the nodes talk to each other by another way than the links: every
// link between members must have carried bytes, and where the system lists its sockets, each
// connection to a peer port must be one of a link.
func (n *network) checkBypass(peers []string, members []int) error {
	var errs []error
	ours := map[int]bool{}
	for _, l := range n.everyLink() {
		from, to := l.there.from, l.there.to
		if slices.Contains(members, from) && slices.Contains(members, to) &&
			(l.there.bytes.Load() == 0 || l.accepted.Load() == 0) {
			errs = append(errs, fmt.Errorf("nothing went from slot %d to slot %d through its link",
				from+1, to+1))
		}
	}
	sockets, err := establishedSockets()
	if err != nil {
		return errors.Join(errs...) // this system does not list its sockets
	}
	for _, l := range n.everyLink() { // after listing the sockets, so that every listed connection is found
		for _, r := range l.open() {
			ours[portOf(r.acceptor.LocalAddr().String())] = true
		}
	}
	for _, s := range sockets {
		toPeer := slices.ContainsFunc(peers, func(p string) bool { return portOf(p) == s.remote })
		if toPeer && !ours[s.local] {
			errs = append(errs, fmt.Errorf("a connection from port %d to peer port %d bypasses the "+
				"links", s.local, s.remote))
		}
	}
	return errors.Join(errs...)
}

func portOf(address string) int {
	return int(netip.MustParseAddrPort(address).Port())
}
