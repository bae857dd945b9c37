package idempotency

import (
	"bytes"
	"slices"

	"github.com/connectraft/connect/internal/engine/firstbyte"
)

// lookupPrefix is long, because a program that embeds a node chooses the format of its own queries.
const lookupPrefix = firstbyte.KeyLookup + "connect: idempotency key"

// NotStored is the response to a lookup if the group does not have the key. After any other, it may.
const NotStored = "\x00"

// Lookup returns a query for the key table of a group.
func (k *Key) Lookup() []byte { return slices.Concat([]byte(lookupPrefix), k.ID[:], k.Canonical[:]) }

// ParseLookup returns the hashes of a key if the query is a lookup.
func ParseLookup(query []byte) (id, canonical [16]byte, ok bool) {
	hashes, ok := bytes.CutPrefix(query, []byte(lookupPrefix))
	if !ok || len(hashes) != len(id)+len(canonical) {
		return id, canonical, false
	}
	return [16]byte(hashes), [16]byte(hashes[len(id):]), true
}

// Observer is a state machine that is notified of each key that its group stores. It receives
// Key.Canonical, in the apply stage. It must not block or change the state.
type Observer interface{ AfterKey(id [16]byte) }
