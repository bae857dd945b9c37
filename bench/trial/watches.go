package trial

import "github.com/connectraft/connect/internal/operate/load"

// Watches is the result of one round of the watch benchmark. The enclosing [Outcome] holds the write throughput with watchers, or
// 0 if there is no background writer.
type Watches struct {
	Delays  load.Latencies `json:"delays"`  // time from sending a change until a watcher receives it
	Missing int            `json:"missing"` // number of notifications that never arrived
	// TransientErrors counts writes retried after an unknown outcome, and ErrUnconfirmed errors received by watchers.
	TransientErrors int64 `json:"setbacks,omitzero"`
	// BaselineRate is the write throughput without watchers.
	BaselineRate float64 `json:"per_second_without,omitzero"`
	// NodeBytes and ClientBytes are the live heap and stack memory per watcher. They are measured only without a writer.
	NodeBytes   int64 `json:"node_bytes,omitzero"`
	ClientBytes int64 `json:"client_bytes,omitzero"`
}
