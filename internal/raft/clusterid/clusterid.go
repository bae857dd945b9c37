// Package clusterid identifies the history of a cluster, in handshakes and on disk.
//
// Raft treats two entries with the same index and term as equal, which holds only for logs of one history. The name of a cluster
// does not identify a history, because two clusters can be bootstrapped with the same file. Its UUID does.
package clusterid

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/raft/generation"
)

// ID identifies the cluster that a log belongs to.
type ID struct {
	Name       string
	Generation generation.ID
	// UUID is empty until the node has bootstrapped or joined a cluster.
	UUID string
}

// Derive returns the ID of a cluster that has no UUID from a bootstrap: a release up to 0.3 has bootstrapped it, or it was restored
// or recovered.
func Derive(name string, g generation.ID) ID {
	return ID{Name: name, Generation: g, UUID: NewUUID(g.Identity(name))}
}

// IsDerived reports whether the ID is the result of Derive.
func (c ID) IsDerived() bool { return c == Derive(c.Name, c.Generation) }

// NewUUID returns the name-based UUID of a text: version 8 of RFC 9562, from SHA-256.
func NewUUID(text string) string {
	b := sha256.Sum256([]byte(text))
	b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:16])
}

const (
	uuidTag  = "~uuid="
	emptyTag = "~empty="
)

// Handshake returns the ID as the peer handshake has it. All releases connect only if these texts are equal. So a derived ID has the
// text of the earlier releases, and a log without a UUID has a text that no other log has.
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

// Record is what a log stores about its cluster, as JSON in its metadata. A log with a derived ID stores nothing.
type Record struct {
	UUID string `json:"uuid,omitempty"`
	// Generation is the one in which UUID is valid. A recovery writes a new generation, and so voids the UUID.
	Generation generation.ID `json:"generation,omitempty"`
	// Created is the time of the bootstrap, in Unix nanoseconds.
	Created int64 `json:"created,omitempty"`
	// Proposals are the UUIDs that this log has proposed for a bootstrap with the initial members Members.
	Proposals []string `json:"proposals,omitempty"`
	Members   []uint64 `json:"members,omitempty"`
}

// Encode returns the metadata for a log.
func (r Record) Encode() []byte {
	if r.UUID == "" && len(r.Proposals) == 0 {
		return nil
	}
	b, _ := json.Marshal(r) // cannot fail for these types
	return b
}

// Decode returns the Record in the metadata of a log, in a data directory of generation g.
func Decode(metadata []byte, g generation.ID) (Record, error) {
	var r Record
	if len(metadata) == 0 {
		return r, nil
	}
	if err := json.Unmarshal(metadata, &r); err != nil {
		return Record{}, fmt.Errorf("cluster UUID in the superblock: %w", err)
	}
	if r.UUID != "" && r.Generation < g {
		return Record{}, nil
	}
	return r, nil
}
