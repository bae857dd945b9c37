package wire

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
)

// expectPrefix precedes the UUID in the payload of Lineage.Expect.
const expectPrefix = "cluster"

// Lineage identifies a cluster, and relates it to its restores and recoveries, which have other
// UUIDs. A node reports it in the reply to CanWatch.
type Lineage struct {
	// UUID is the reply's payload: the cluster UUID, or NoCluster.
	UUID string
	// Hashes is the reply's index. Its upper half is the hash of the root UUID, or 0 if that is
	// unknown, and its lower half is the hash of the cluster's name.
	Hashes uint64
}

// NewLineage returns the lineage of a node. uuid and root may be empty.
func NewLineage(uuid, root, name string) Lineage {
	return Lineage{cmp.Or(uuid, NoCluster), uint64(hash(root))<<32 | uint64(hash(name))}
}

// hash returns 0 for an empty text.
func hash(text string) uint32 { return crc32.Checksum([]byte(text), castagnoli) }

func (l Lineage) root() uint32 { return uint32(l.Hashes >> 32) }
func (l Lineage) name() uint32 { return uint32(l.Hashes) }

// Expect returns the frame that makes a node read no further requests unless it passes l.Check.
// It has no reply.
func (l Lineage) Expect(id uint64) Frame {
	f := Probe(id)
	f.Payload, f.Bound = []byte(expectPrefix+l.UUID), l.Hashes
	return f
}

// IsExpectation reports whether f is a frame of Lineage.Expect.
func (f *Frame) IsExpectation() bool { return f.isProbe(expectPrefix) }

// Expected is the inverse of Lineage.Expect.
func (f *Frame) Expected() Lineage { return Lineage{string(f.Payload[len(expectPrefix):]), f.Bound} }

// Check returns an error unless a node may serve a client of the cluster l: it must have the same
// UUID or root. If either root is unknown, a restored or recovered cluster of the same name passes.
func (l Lineage) Check(node Lineage) error {
	if node.UUID == NoCluster { // it could bootstrap another cluster while the connection is open
		return errors.New("this node belongs to no cluster yet: if that lasts, check its data directory")
	}

	isRelated := l.root() == node.root()
	if l.root() == 0 || node.root() == 0 {
		isRestored := node.root() != hash(node.UUID)
		isRelated = isRestored && l.name() == node.name()
	}
	if isRelated || node.UUID == l.UUID {
		return nil
	}
	return fmt.Errorf("this node belongs to another cluster than the one that the client has used "+
		"(UUID %s, not %.36s): correct the address or the node's data directory, or open a new client "+
		"to use this cluster", node.UUID, l.UUID)
}
