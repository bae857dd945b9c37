package admin

import "encoding/json"

// CheckProgram is the body of POST /v1/upgrade/check.
type CheckProgram struct {
	Types json.RawMessage `json:"types"` // what the program prints for the flag -types
}

// ProgramCheck is the answer to CheckProgram. It holds for the data that the node has at that moment.
type ProgramCheck struct {
	Member   uint64   `json:"member"`
	Refusals []string `json:"refusals,omitempty"` // why the program would not start; none = it would
	// Misreadings are like Refusals, but in data from before the node recorded types. They do not keep the program from starting.
	Misreadings []string `json:"misreadings,omitempty"`
	Advice      string   `json:"advice,omitempty"` // what to do about them
	// MustNotBeUsed lists what the present program can store and the other one cannot read.
	MustNotBeUsed []string `json:"must_not_be_used,omitempty"`
	// WayBackClosedBy lists the events after which the node's present program could not follow the other one any more.
	WayBackClosedBy []string `json:"way_back_closed_by,omitempty"`
	// Clients is nil if the node or the program uses Connect 0.3, which does not describe responses and reads.
	Clients *ClientCheck `json:"clients,omitempty"`
}

// ClientCheck lists the changes that affect clients of the running binary.
type ClientCheck struct {
	// Breaking lists the changes that make an existing field unreadable, or change its meaning.
	Breaking []string `json:"breaking,omitempty"`
	// Warnings lists the changes that affect only some clients or values, such as a removed command.
	Warnings []string `json:"warnings,omitempty"`
}
