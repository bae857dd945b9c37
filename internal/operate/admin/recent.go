package admin

import "time"

// Recent holds a node's metrics and events for the last few minutes. It is included only in the response to GET
// /v1/status?recent=true.
type Recent struct {
	TimeSeries TimeSeries     `json:"figures"`
	Stages     []Stage        `json:"stages,omitempty"` // write latency over the last minute, in pipeline order
	Events     []RecentEvent  `json:"events,omitempty"` // oldest first
	Changes    []ActiveChange `json:"changes,omitempty"`
	Groups     []GroupBrief   `json:"groups,omitempty"` // every group running on the node
}

// TimeSeries holds metrics with one sample per period, oldest first; -1 marks a missing sample. Rates count the commands that
// clients sent to this node. Latencies are in seconds, from the start of a command on this node to its outcome.
type TimeSeries struct {
	PeriodSeconds float64   `json:"period_seconds"`
	Writes        []float64 `json:"writes"` // per second
	Reads         []float64 `json:"reads"`  // per second
	Failed        []float64 `json:"failed"` // per second: not applied, or the outcome is unknown
	WriteP50      []float64 `json:"write_p50"`
	WriteP99      []float64 `json:"write_p99"`
	ReadP50       []float64 `json:"read_p50"`
	ReadP99       []float64 `json:"read_p99"`
	Sync          []float64 `json:"sync"` // mean WAL fsync latency
	// Updates is the number of updates sent to watchers per second.
	Updates []float64 `json:"answers,omitempty"`
}

// Stage holds the latency percentiles of one stage of the write path.
type Stage struct {
	Name string  `json:"name"`
	P50  float64 `json:"p50"`
	P99  float64 `json:"p99"`
}

// RecentEvent is an event, with the number of similar events, in any group, that closely preceded it.
type RecentEvent struct {
	Event
	More int `json:"more,omitempty"`
}

// ActiveChange is a membership change in progress on a node.
type ActiveChange struct {
	Group    uint64    `json:"group"`
	Started  time.Time `json:"begun"`
	Progress Progress  `json:"progress"`
}

// GroupBrief summarizes a group on one node, so that callers can decide whether to fetch its full status.
type GroupBrief struct {
	Group     uint64             `json:"group"`
	Role      string             `json:"role"`
	Leader    uint64             `json:"leader,omitempty"`
	Term      uint64             `json:"term,omitempty"`
	Commit    uint64             `json:"commit,omitempty"`
	Applied   uint64             `json:"applied,omitempty"`
	Problem   string             `json:"trouble,omitempty"`   // why the replica is not ready, or another problem
	Transfers []SnapshotTransfer `json:"transfers,omitempty"` // as in Group
	Voters    []uint64           `json:"voters,omitempty"`    // member IDs
}
