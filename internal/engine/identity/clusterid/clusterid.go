// Package clusterid identifies a cluster in peer handshakes and on disk.
//
// Raft assumes that entries with the same index and term are identical, which holds only within one cluster. The
// name is not enough to identify a cluster, because two clusters can be bootstrapped from the same configuration
// file. Each cluster therefore also has a UUID.
package clusterid

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/engine/identity/generation"
)

// ID identifies the cluster that a log belongs to.
type ID struct {
	Name       string
	Generation generation.ID
	// UUID is empty until the node has bootstrapped or joined a cluster.
	UUID string
}

// Derive computes a cluster's UUID from its name and generation. It is used for clusters that were restored,
// recovered, or bootstrapped by release 0.3 or earlier.
func Derive(name string, g generation.ID) ID {
	return ID{Name: name, Generation: g, UUID: NewUUID(g.Identity(name))}
}

// IsDerived reports whether the ID is the result of Derive.
func (c ID) IsDerived() bool { return c == Derive(c.Name, c.Generation) }

// Root returns the UUID of the bootstrap that the cluster descends from, through any number of
// restores and recoveries. recorded is the root that a log, a backup or a peer has, if any. The
// result is empty if the root is unknown, as after an import, or in data that was restored before release 0.14.
func (c ID) Root(recorded string) string {
	isDescendant := c.Generation != "" && c.IsDerived()
	if recorded != "" || isDescendant {
		return recorded
	}
	return c.UUID
}

// NewUUID returns a name-based UUID for text (RFC 9562 version 8, using SHA-256).
func NewUUID(text string) string {
	b := sha256.Sum256([]byte(text))
	b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:16])
}

const (
	uuidTag  = "~uuid="
	emptyTag = "~empty="
)

// Handshake encodes the ID for the peer handshake. Peers connect only if their strings are equal.
// A derived ID omits the UUID, and a node that has no UUID yet uses a unique string.
func (c ID) Handshake(incarnation uint64) string {
	text := c.Generation.Identity(c.Name)
	switch {
	case c.UUID == "":
		return fmt.Sprintf("%s%s%x", text, emptyTag, incarnation)
	case c.IsDerived():
		return text
	}
	return text + uuidTag + c.UUID
}

// Parse is the inverse of [ID.Handshake].
func Parse(text string) ID {
	text, _, isEmpty := strings.Cut(text, emptyTag)
	text, uuid, hasUUID := strings.Cut(text, uuidTag)
	name, g := generation.Split(text)
	if isEmpty || hasUUID {
		return ID{Name: name, Generation: g, UUID: uuid}
	}
	return Derive(name, g)
}

// Record is the WAL's metadata, stored as JSON: the cluster identity and the tombstones. Derived IDs are not stored.
type Record struct {
	UUID string `json:"uuid,omitempty"`
	// Generation is the generation in which UUID is valid. A recovery starts a new generation, which invalidates the
	// UUID. Without a UUID, it is the generation that the log has joined, if any.
	Generation generation.ID `json:"generation,omitempty"`
	// Root is the [ID.Root] of a cluster whose UUID is derived. It is valid in every generation.
	Root string `json:"root,omitempty"`
	// Created is the time of the bootstrap, in Unix nanoseconds.
	Created int64 `json:"created,omitempty"`
	// Proposals lists the UUIDs that this node has proposed for bootstrapping a cluster that consists of Members.
	Proposals []string `json:"proposals,omitempty"`
	Members   []uint64 `json:"members,omitempty"`
	// Tombstones maps each shard that this node has evicted to the index up to which its log is discarded.
	Tombstones map[uint64]uint64 `json:"tombstones,omitempty"`
}

// Encode returns the metadata for a log.
func (r Record) Encode() []byte {
	if r.UUID == "" && r.Root == "" && len(r.Proposals) == 0 && len(r.Tombstones) == 0 {
		return nil
	}
	b, _ := json.Marshal(r) // cannot fail for these types
	return b
}

// HasTombstone reports whether WAL metadata marks a group as evicted. It returns false for malformed metadata.
func HasTombstone(metadata []byte, group uint64) bool {
	r, _ := Decode(metadata, "")
	_, ok := r.Tombstones[group]
	return ok
}

// Decode parses WAL metadata. g is the generation of the data directory.
func Decode(metadata []byte, g generation.ID) (Record, error) {
	var r Record
	if len(metadata) == 0 {
		return r, nil
	}
	if err := json.Unmarshal(metadata, &r); err != nil {
		return Record{}, fmt.Errorf("cluster UUID in the superblock: %w", err)
	}
	if r.UUID != "" && r.Generation < g {
		return Record{Root: r.UUID}, nil // only a bootstrap stores a UUID
	}
	return r, nil
}
