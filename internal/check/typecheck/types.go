// Package typecheck prevents a binary from starting on data that it would decode incorrectly.
//
// Logs and snapshots encode struct fields by position, without names, so each data directory records the types of the last binary
// that ran on it. When a binary with different types starts, the node scans its log and snapshots for affected values, and fails
// to start if it finds one. A type difference alone is not an error: a type can change once no affected value remains, and a
// binary that stored nothing cannot lock out another. The exception is a renamed effect: see checkEffects.
//
// A restored backup and a peer's snapshot get the same check, with the types of the node that sent them.
//
// The record is only a safeguard. If it is missing, any binary can start, as in releases that predate it.
package typecheck

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/state/value"
)

// Types describes the types that a binary stores in logs and snapshots.
type Types struct {
	State    value.Layout            `json:"state"`
	Initial  value.Initial           `json:"initial,omitempty"`
	Writes   map[string]value.Layout `json:"writes"` // argument layouts by command name
	IsOnDisk bool                    `json:"on_disk,omitempty"`
	// Effects holds the name of each outbox's effect, by the outbox's position as in Initial. Release 0.4 does not record it.
	Effects map[string]string `json:"effects,omitempty"`
	// Rules is the result of typed.AllRules.
	Rules []string `json:"rules,omitempty"`
	// Foreign names the types that other modules declare. It only selects advice, so it is neither stored nor part of the digest.
	Foreign []string `json:"-"`
}

func (t *Types) validate() error {
	errs := []error{t.State.Validate()}
	for _, l := range t.Writes {
		errs = append(errs, l.Validate())
	}
	return errors.Join(errs...)
}

// Digest is equal for equal types.
func (t *Types) Digest() string {
	text, _ := json.Marshal(t) // cannot fail for strings, numbers and booleans
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// RemoveJSONNames modifies the layouts in place, and returns t. Without the names, every rename
// passes the check, and members that differ only in those names have equal digests.
func (t *Types) RemoveJSONNames() *Types {
	for _, l := range append(slices.Collect(maps.Values(t.Writes)), t.State) {
		for i := range l {
			l[i].JSONFields = nil
		}
	}
	return t
}

const stateSubject = "the state"

func argumentsSubject(command string) string { return fmt.Sprintf("the arguments of %q", command) }
