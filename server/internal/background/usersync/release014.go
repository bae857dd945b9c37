package usersync

import (
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/security/access"
)

// Release 0.14 revokes a role or a secret on all members once one of them has removed it from its
// file. It sends and stores these removals. They are read here, and never written.

// change counts the edits of a fact, which is the checksum of a name, a role or a secret. Of all
// changes of a fact, the one with the highest count decides. An odd count is a removal.
type change struct {
	Fact  string `json:"f"`
	Count uint32 `json:"n"`
}

// history is the part of the stored state that only release 0.14 writes.
type history struct {
	Listed  []string            `json:"listed,omitempty"`  // the facts of the node's file, sorted
	Changes []change            `json:"changes,omitempty"` // the edits of that file
	Peers   map[uint64][]change `json:"peers,omitempty"`   // those of the other members' files
}

// dropHistory deletes the history, or fails if that would reinstate something in the users file.
func (f *file) dropHistory(own access.Summary) error {
	all := slices.Concat(append(slices.Collect(maps.Values(f.Peers)), f.Changes)...)

	// What the file did not list then, the operator has added since.
	listed := slices.DeleteFunc(all, func(c change) bool {
		_, isListed := slices.BinarySearch(f.Listed, c.Fact)
		return !isListed
	})
	if len(withoutRevoked(own, listed)) < len(own) {
		return fmt.Errorf("the users file has entries that another member revoked under release 0.14: "+
			"copy the current file to every member, or delete %s to accept them again", f.path)
	}

	f.history = history{}
	return nil
}

// withoutRevoked returns a copy of a summary that lacks the slots that the changes have removed.
func withoutRevoked(s access.Summary, changes []change) access.Summary {
	counts := map[string]uint32{}
	for _, c := range changes {
		checksum := c.Fact[:min(len(c.Fact), access.ChecksumLength)]
		counts[checksum] = max(counts[checksum], c.Count)
	}

	// The fact of a role names its slot, and that of a secret is its slot's content.
	kept := maps.Clone(s)
	maps.DeleteFunc(kept, func(slot, content string) bool {
		return counts[slot]%2 == 1 || counts[content]%2 == 1
	})
	return kept
}
