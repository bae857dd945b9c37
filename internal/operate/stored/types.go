// Package stored keeps a program from starting on data that it would misread.
//
// Logs and snapshots hold the fields of a struct by position, without names. So each data directory has a record of the types of
// the program that ran on it last. When a program with other types starts, the node looks through its log and its snapshots for
// values that the differences affect, and refuses the program if it finds one. It refuses nothing for the record alone, so a type
// can change once no such value is left, and a program that has stored nothing cannot lock out another one. The exception is a
// renamed effect: see checkEffects.
//
// The record is an aid and holds no data. Without it every program starts, as with the releases that do not know it.
package stored

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/value"
)

// Types are the types of a program that end up in logs and snapshots.
type Types struct {
	State    value.Layout            `json:"state"`
	Initial  value.Initial           `json:"initial,omitempty"`
	Writes   map[string]value.Layout `json:"writes"` // the arguments, by the name of the command
	IsOnDisk bool                    `json:"on_disk,omitempty"`
	// Effects holds the name of each outbox's effect, by the outbox's position as in Initial. Release 0.4 does not record it.
	Effects map[string]string `json:"effects,omitempty"`
}

func (t *Types) validate() error {
	errs := []error{t.State.Validate()}
	for _, l := range t.Writes {
		errs = append(errs, l.Validate())
	}
	return errors.Join(errs...)
}

func (t *Types) digest() string {
	text, _ := json.Marshal(t) // it has only strings, numbers and booleans
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

const stateSubject = "the state"

func argumentsSubject(command string) string { return fmt.Sprintf("the arguments of %q", command) }
