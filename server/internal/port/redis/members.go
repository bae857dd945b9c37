package redis

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/transport"
)

// Client libraries accept multiple addresses only in cluster mode (cluster.go) or sentinel mode (sentinel.go), and then look up the
// master. Every member accepts every command, so each reports itself. This needs no agreement or failure detector: the master has
// just responded, and a client's sentinel fails together with its master. Reporting the leader would direct clients to a dead node
// until the next election, and make them drop healthy connections on each leader change.

// endpoint is a member as Redis clients see it.
type endpoint struct {
	id   string // 40 hexadecimal digits, as in Redis
	host string
	port int64
}

func endpointOf(id uint64, address string) endpoint {
	host, port, _ := net.SplitHostPort(address)
	number, _ := strconv.ParseInt(port, 10, 64)
	return endpoint{id: fmt.Sprintf("%040x", id), host: host, port: number}
}

// topology describes the members to one client. It changes nothing.
type topology struct {
	backend *backend.Backend
	local   net.Addr // the address that the client connected to
}

// self returns this node with its advertised client address, which also works behind NAT.
func (t topology) self() endpoint {
	m := t.backend.Config.Self()
	if e := endpointOf(m.ID, admin.Dialable(m.Client, m.Peer)); e.port != 0 {
		return e
	}
	return endpointOf(m.ID, t.local.String()) // the application supplied its own listener
}

// otherMembers returns the connected members, which clients use as fallbacks if this node fails.
func (t topology) otherMembers() (list []endpoint) {
	membership, peers := t.backend.DefaultGroup.Membership(), t.backend.Node.Peers()
	for _, m := range slices.Concat(membership.Voters, membership.Learners) {
		isConnected := slices.ContainsFunc(peers, func(p transport.PeerStats) bool { return p.ID == m.ID && p.Connected })
		if e := endpointOf(m.ID, admin.Dialable(t.backend.ClientAddress(m.ID), m.Address)); isConnected && e.port != 0 {
			list = append(list, e)
		}
	}
	return list
}

// nodeIsDown rejects a master lookup, which makes libraries try their next address.
const nodeIsDown = "CLUSTERDOWN this node is not ready, see /readyz; try another node"

// canBeMaster reports whether clients should use this node. It stays true during a normal election, because commands wait for the
// new leader.
func (t topology) canBeMaster() bool {
	err := t.backend.Ready(backend.FirstGroup)
	return err == nil || errors.Is(err, node.ErrNoLeader) && !private.Of(t.backend.DefaultGroup).LeaderIsOverdue()
}
