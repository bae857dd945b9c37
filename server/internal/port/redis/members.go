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

// Client libraries take several addresses only as a Redis Cluster (cluster.go) or as sentinels (sentinel.go), and then ask which node
// is the master. Any member takes any command, so each one names itself. That needs no agreement and no failure detector: the master
// is a node that has just answered, and a client's sentinel dies together with its master. Naming the leader would send clients to a
// dead node until the next election, and would have them drop healthy connections whenever the leadership moves.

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

// self returns this node, at the address that the cluster file gives to clients. Clients reach it also through NAT.
func (c *connection) self() endpoint {
	m := c.backend.Config.Self()
	if e := endpointOf(m.ID, admin.Dialable(m.Client, m.Peer)); e.port != 0 {
		return e
	}
	return endpointOf(m.ID, c.conn.LocalAddr().String()) // the program has opened the listener
}

// otherMembers returns the members that this node is connected to. Clients remember them, to ask them when this node is gone.
func (c *connection) otherMembers() (list []endpoint) {
	membership, peers := c.backend.DefaultGroup.Membership(), c.backend.Node.Peers()
	for _, m := range slices.Concat(membership.Voters, membership.Learners) {
		isConnected := slices.ContainsFunc(peers, func(p transport.PeerStats) bool { return p.ID == m.ID && p.Connected })
		if e := endpointOf(m.ID, admin.Dialable(c.backend.ClientAddress(m.ID), m.Address)); isConnected && e.port != 0 {
			list = append(list, e)
		}
	}
	return list
}

// nodeIsDown refuses a question for the master. Libraries ask their next address then.
const nodeIsDown = "CLUSTERDOWN this node is not ready, see /readyz; try another node"

// canBeMaster reports whether clients should use this node. They should during a usual election, because commands wait for its end.
func (c *connection) canBeMaster() bool {
	err := c.backend.Ready(backend.FirstGroup)
	return err == nil || errors.Is(err, node.ErrNoLeader) && !private.Of(c.backend.DefaultGroup).LeaderIsOverdue()
}
