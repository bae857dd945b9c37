package apply

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/codec"
)

// KeysMax limits the key declarations in the catalog. It must be the same on every replica.
const KeysMax = 4096

// ErrTooFewNodes rejects a Decommission command.
var ErrTooFewNodes = errors.New("too few nodes would remain to store the replicas of a shard")

// sharding is the part of the catalog that only a sharded cluster has. In such a cluster, the catalog's groups are the shards.
//
// Invariants:
//
//   - The first command of group 1 decides whether the cluster is sharded. A later BootstrapShards has no effect, so it cannot hide
//     the data of an unsharded cluster. An entry for which OnlyActivatesFormat is true does not count.
//   - The number of shards, replicas, and each recorded key declaration never change.
//   - A member's zone and decommissioning mark are deleted when it leaves group 1.
type sharding struct {
	replicas        int               // 0 if the cluster is not sharded
	keys            map[string]string // by command name
	zones           map[uint64]string // by member ID; "" for a member without a zone
	decommissioning map[uint64]bool   // a set of member IDs
}

// Sharding returns the number of shards and of the voters of each. Both are 0 if the cluster is not sharded.
func (c *Catalog) Sharding() (count, replicas int) {
	if c.replicas == 0 {
		return 0, 0
	}
	return len(c.groups), c.replicas
}

// Sharding is like [Catalog.Sharding]. isFinal is true once the group has applied a command, which sets the replicated time.
func (s *State) Sharding() (count, replicas int, isFinal bool) {
	count, replicas = s.catalog.Sharding()
	return count, replicas, count > 0 || s.at.Clock != 0
}

// HasNode reports whether a member's zone, which may be empty, is recorded. Until then the member must not receive replicas.
func (c *Catalog) HasNode(member uint64) bool {
	_, ok := c.zones[member]
	return ok
}

// Zone returns a member's zone, or "".
func (c *Catalog) Zone(member uint64) string { return c.zones[member] }

// IsDecommissioning reports whether a member's replicas must be moved to other nodes.
func (c *Catalog) IsDecommissioning(member uint64) bool { return c.decommissioning[member] }

// Keys returns the key declarations by command name. The caller must not modify the map.
func (c *Catalog) Keys() map[string]string { return c.keys }

// The catalog commands of a sharded cluster. All are idempotent. Numbers are uvarints, and strings are prefixed with their length.
//
//	bootstrap:    u8 3 │ count │ replicas │ replica ID × replicas × count │ zones
//	set node:     u8 4 │ member │ zone
//	declare keys: u8 5 │ keys
//	decommission: u8 6 │ member │ u8 0 or 1
//	zones: n │ { member │ zone } × n
//	keys:  n │ { command name │ declaration } × n
const (
	catalogBootstrap    = 3
	catalogSetNode      = 4
	catalogDeclareKeys  = 5
	catalogDecommission = 6
)

// BootstrapShards returns the system command that creates all shards. voters has the replica IDs of each shard's initial voters, the
// same number for each. zones has an element for every member.
func BootstrapShards(voters [][]uint64, zones map[uint64]string) []byte {
	b := binary.AppendUvarint([]byte{systemCatalog, catalogBootstrap}, uint64(len(voters)))
	b = binary.AppendUvarint(b, uint64(len(voters[0])))
	for _, id := range slices.Concat(voters...) {
		b = binary.AppendUvarint(b, id)
	}
	return appendMap(b, zones, binary.AppendUvarint)
}

func isShardBootstrap(command []byte) bool {
	return bytes.HasPrefix(command, []byte{systemCatalog, catalogBootstrap})
}

// SetNode returns the system command that records the zone of a member of group 1.
func SetNode(member uint64, zone string) []byte {
	return appendBytes(binary.AppendUvarint([]byte{systemCatalog, catalogSetNode}, member), zone)
}

// DeclareKeys returns the system command that records key declarations. It skips the commands that already have one.
func DeclareKeys(keys map[string]string) []byte {
	return appendMap([]byte{systemCatalog, catalogDeclareKeys}, keys, codec.AppendString)
}

// Decommission returns the system command that sets or clears a member's decommissioning mark. It may fail with ErrTooFewNodes.
func Decommission(member uint64, on bool) []byte {
	b := binary.AppendUvarint([]byte{systemCatalog, catalogDecommission}, member)
	if on {
		return append(b, 1)
	}
	return append(b, 0)
}

// applySharding executes one of the commands above and returns its response code. The caller checks d for decoding errors.
func (c *catalog) applySharding(kind byte, d *codec.Reader, index uint64, state *pb.ConfState) (code byte) {
	c.published = nil
	switch {
	case kind == catalogBootstrap:
		c.bootstrapShards(d, index)
		return catalogDone
	case c.replicas == 0:
		d.Take(uint64(len(d.Rest())))
		return catalogUnknown
	case kind == catalogSetNode:
		member := d.Uvarint()
		c.zones[member] = d.String()
	case kind == catalogDeclareKeys:
		keys := readMap(d, d.String)
		maps.Copy(keys, c.keys) // recorded declarations take precedence
		if len(keys) > KeysMax {
			return catalogFull
		}
		c.keys = keys
	case kind == catalogDecommission:
		code = c.decommission(d.Uvarint(), d.U8() != 0, state)
	}
	c.forgetFormerMembers(state)
	return code
}

func (c *catalog) bootstrapShards(d *codec.Reader, index uint64) {
	count, replicas := d.Uvarint(), d.Uvarint()
	if count == 0 || count > shard.CountMax || replicas == 0 || replicas > shard.NodesMax {
		d.Fail()
		return
	}
	for _, id := range shard.Groups(int(count)) {
		g := &CreatedGroup{ID: id, Index: index}
		for range replicas {
			g.InitialMembers = append(g.InitialMembers, InitialMember{ID: d.Uvarint()})
		}
		c.create(g)
	}
	c.sharding = sharding{replicas: int(replicas), zones: readMap(d, d.Uvarint), decommissioning: map[uint64]bool{}}
}

// decommission checks the number of remaining nodes at apply time, so that concurrent removals cannot both pass the check.
func (c *catalog) decommission(member uint64, on bool, state *pb.ConfState) byte {
	if !on {
		delete(c.decommissioning, member)
		return catalogDone
	}
	isLeaving := func(m uint64) bool { return m == member || c.decommissioning[m] }
	if remaining := slices.DeleteFunc(replicaid.Members(state.GetVoters()), isLeaving); len(remaining) < c.replicas {
		return catalogTooFewNodes
	}
	c.decommissioning[member] = true
	return catalogDone
}

// forgetFormerMembers deletes the records of members that are not in state, the configuration of group 1. Offline tools pass nil.
func (c *catalog) forgetFormerMembers(state *pb.ConfState) {
	if c.replicas == 0 || state == nil {
		return
	}
	members := replicaid.Members(slices.Concat(state.GetVoters(), state.GetLearners(), state.GetVotersOutgoing()))
	maps.DeleteFunc(c.zones, func(m uint64, _ string) bool { return !slices.Contains(members, m) })
	maps.DeleteFunc(c.decommissioning, func(m uint64, _ bool) bool { return !slices.Contains(members, m) })
	c.published = nil
}

// appendSharding appends the end of a catalog in shardedCatalogFormat:
//
//	replicas │ keys │ zones │ n │ decommissioning member × n
func (s *sharding) appendSharding(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(s.replicas))
	dst = appendMap(dst, s.keys, codec.AppendString)
	dst = appendMap(dst, s.zones, binary.AppendUvarint)
	dst = binary.AppendUvarint(dst, uint64(len(s.decommissioning)))
	for _, member := range slices.Sorted(maps.Keys(s.decommissioning)) {
		dst = binary.AppendUvarint(dst, member)
	}
	return dst
}

func readSharding(d *codec.Reader) sharding {
	s := sharding{replicas: int(d.Uvarint()), keys: readMap(d, d.String), zones: readMap(d, d.Uvarint), decommissioning: map[uint64]bool{}}
	for n := d.Uvarint(); n > 0 && !d.Failed(); n-- {
		s.decommissioning[d.Uvarint()] = true
	}
	return s
}

func appendMap[K cmp.Ordered](dst []byte, m map[K]string, appendKey func([]byte, K) []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m)))
	for _, key := range slices.Sorted(maps.Keys(m)) {
		dst = appendBytes(appendKey(dst, key), m[key])
	}
	return dst
}

func readMap[K comparable](d *codec.Reader, readKey func() K) map[K]string {
	m := map[K]string{}
	for n := d.Uvarint(); n > 0 && !d.Failed(); n-- {
		key := readKey()
		m[key] = d.String()
	}
	return m
}
