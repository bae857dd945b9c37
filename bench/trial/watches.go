package trial

import "github.com/connectraft/connect/internal/operate/load"

// Following is one round with subscribers. The rate of its [Outcome] is the writer's while they follow, or 0 without a writer.
type Following struct {
	Delays  load.Latencies `json:"delays"`  // from sending a change until a subscriber has it
	Missing int            `json:"missing"` // how often a change has not reached one of its subscribers
	// Setbacks counts changes that were sent again after an unknown outcome, and subscribers that were told ErrUnconfirmed.
	Setbacks int64 `json:"setbacks,omitzero"`
	// Without is the writer's rate without subscribers.
	Without float64 `json:"per_second_without,omitzero"`
	// NodeBytes and ClientBytes are live heap and stacks for each subscriber. They are measured only without a writer.
	NodeBytes   int64 `json:"node_bytes,omitzero"`
	ClientBytes int64 `json:"client_bytes,omitzero"`
}
