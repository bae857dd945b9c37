package redis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/auth"
)

// CLUSTER reports a single shard that owns all slots, with this node as master and the other members as replicas; see members.go.
// Commands are never redirected or rejected because of their key slots.

const slots = shard.Slots

// noCluster is the error by which clients detect a standalone server. Some match the exact text.
const noCluster = "ERR This instance has cluster support disabled"

// clusterLibraries lists name prefixes of libraries that request slots only when configured for cluster mode.
var clusterLibraries = []string{"go-redis", "ioredis", "node-redis", "redis-py"}

// mayBeProbing reports whether a client may be using CLUSTER only to detect the server type.
//
// rueidis sends CLUSTER SLOTS to every server, however many addresses it has. If that succeeds, it panics on cross-slot keys and
// bypasses load balancers. It always sends HELLO, but its library name may be changed or omitted. StackExchange.Redis probes with
// CLUSTER NODES.
func (c *clientState) mayBeProbing(subcommand string) bool {
	switch library := c.library[0]; {
	case subcommand == "nodes":
		return true
	case subcommand != "slots" && subcommand != "info":
		return false
	case library == "":
		return c.sentHello
	case subcommand == "info": // only ioredis needs this; otherwise it comes from the application
		return !strings.HasPrefix(library, "ioredis")
	default:
		return !slices.ContainsFunc(clusterLibraries, func(name string) bool { return strings.HasPrefix(library, name) })
	}
}

func handleCluster(c *connection, dst []byte, argv [][]byte) []byte {
	t := topology{c.backend, c.conn.LocalAddr()}
	switch name := strings.ToLower(string(argv[1])); {
	case !c.backend.Config.Redis.Cluster && c.client.mayBeProbing(name):
		return resp.AppendError(dst, noCluster)
	case name == "keyslot" && len(argv) == 3:
		return resp.AppendInt(dst, int64(shard.Slot(argv[2])))
	case len(argv) > 2:
	case name == "myid":
		return resp.AppendBulk(dst, t.self().id)
	case name == "info":
		return c.client.version.AppendVerbatim(dst, t.clusterInfo())
	case (name == "slots" || name == "shards" || name == "nodes") && !t.canBeMaster():
		return resp.AppendError(dst, nodeIsDown)
	case name == "slots":
		return commands.AppendTree(dst, c.client.version, t.clusterSlots())
	case name == "shards":
		return commands.AppendTree(dst, c.client.version, t.clusterShards())
	case name == "nodes":
		return c.client.version.AppendVerbatim(dst, t.clusterNodes())
	}
	return unknownSubcommand(dst, argv)
}

// shard returns the master, and then the replicas.
func (t topology) shard() []endpoint { return append([]endpoint{t.self()}, t.otherMembers()...) }

func (t topology) clusterSlots() []any {
	all := []any{int64(0), int64(slots - 1)}
	for _, e := range t.shard() {
		all = append(all, []any{e.host, e.port, e.id, []jsonform.Member{}})
	}
	return []any{all}
}

func (t topology) clusterShards() []any {
	var nodes []any
	role := "master"
	for _, e := range t.shard() {
		node := fields("id", e.id, "port", e.port, "ip", e.host, "endpoint", e.host, "role", role, "replication-offset", int64(0),
			"health", "online")
		if t.backend.TLS.Clients != auth.TLSOff {
			node = append(node, fields("tls-port", e.port)...)
		}
		nodes, role = append(nodes, node), "replica"
	}
	return []any{fields("slots", []any{int64(0), int64(slots - 1)}, "nodes", nodes)}
}

func (t topology) clusterNodes() string {
	self := t.self()
	text := fmt.Sprintf("%s %s:%d@0 myself,master - 0 0 1 connected 0-%d\n", self.id, self.host, self.port, slots-1)
	for _, e := range t.otherMembers() {
		text += fmt.Sprintf("%s %s:%d@0 slave %s 0 0 1 connected\n", e.id, e.host, e.port, self.id)
	}
	return text
}

func (t topology) clusterInfo() string {
	state, served := "ok", slots
	if !t.canBeMaster() {
		state, served = "fail", 0
	}
	return fmt.Sprintf("cluster_state:%s\r\ncluster_slots_assigned:%d\r\ncluster_slots_ok:%d\r\ncluster_slots_pfail:0\r\n"+
		"cluster_slots_fail:%d\r\ncluster_known_nodes:%d\r\ncluster_size:1\r\n", state, slots, served, slots-served, len(t.shard()))
}

// clusterEnabled returns the INFO field by which redis-py and monitoring tools detect Redis Cluster.
func (p *Protocol) clusterEnabled() int {
	if p.backend.Config.Redis.Cluster {
		return 1
	}
	return 0
}

// handleReadMode implements READONLY and READWRITE as no-ops: every member serves writes and linearizable reads.
func handleReadMode(_ *connection, dst []byte, _ [][]byte) []byte { return resp.AppendOK(dst) }

// fields builds a reply map from alternating names and values.
func fields(pairs ...any) (list []jsonform.Member) {
	for pair := range slices.Chunk(pairs, 2) {
		list = append(list, jsonform.Member{Name: pair[0].(string), Value: pair[1]})
	}
	return list
}
