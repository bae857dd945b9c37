package typed

import (
	"slices"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/value"
)

// Signature describes what clients of a command depend on. It is part of the output of the flag -types.
type Signature struct {
	IsRead   bool         `json:"read,omitempty"`
	Args     value.Layout `json:"args"`
	Response value.Layout `json:"response"`
	// MinArgs and MaxArgs limit the number of arguments that Redis clients send.
	MinArgs int `json:"min_words"`
	MaxArgs int `json:"max_words"`
	// Key is the result of KeySignature.
	Key         string `json:"key,omitempty"`
	IsAllShards bool   `json:"all_shards,omitempty"`
	// IdentityFields holds the positions of the user and roles fields in Args.
	IdentityFields []int `json:"identity_fields,omitempty"`
	// UntaggedBytes is the result of jsonform.Type.UntaggedBytes for a read that HTTP clients can call.
	UntaggedBytes []string `json:"untagged_bytes,omitempty"`
	// HasHidden is Declaration.HasHidden for a command that clients can call.
	HasHidden bool `json:"hidden,omitempty"`
}

// Signature returns the signature of a valid command.
func (d *Declaration) Signature() Signature {
	s := Signature{IsRead: d.IsRead, HasHidden: d.HasHidden && !d.IsInProcess}
	s.Args, s.Response = d.argsForm.ClientLayout(jsonform.Input), d.responseForm.ClientLayout(jsonform.Output)
	s.MinArgs, s.MaxArgs = d.Arity()
	s.Key, s.IsAllShards = d.KeySignature(), d.IsAllShards
	for _, index := range slices.Concat(d.userField, d.rolesField) { // not the position, because a layout omits fields named _
		s.IdentityFields = append(s.IdentityFields, slices.Index(s.Args[0].Fields, d.args.Go().Field(index).Name))
	}

	if form, err := d.httpArgs(); err == nil && d.IsRead && !d.IsInProcess {
		s.UntaggedBytes = form.UntaggedBytes()
	}
	return s
}
