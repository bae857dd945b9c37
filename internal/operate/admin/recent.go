package admin

import "time"

// Recent is what a node remembers of the last minutes. It is a part of the answer to GET /v1/status?recent=true; nil
// elsewhere, and from nodes that do not know this query.
type Recent struct {
	Figures Figures        `json:"figures"`
	Stages  []Stage        `json:"stages,omitempty"` // of writes over the last minute, in their order
	Events  []RecentEvent  `json:"events,omitempty"` // the oldest first
	Changes []ActiveChange `json:"changes,omitempty"`
	Groups  []GroupBrief   `json:"groups,omitempty"` // all that run on the node
}

// Figures has one value for each period, the oldest first; -1 = no value. Rates count the commands that clients sent to
// this node. Latencies are in seconds, from the start of a command on this node to its outcome.
type Figures struct {
	PeriodSeconds float64   `json:"period_seconds"`
	Writes        []float64 `json:"writes"` // per second
	Reads         []float64 `json:"reads"`  // per second
	Failed        []float64 `json:"failed"` // per second: not applied, or the outcome is unknown
	WriteP50      []float64 `json:"write_p50"`
	WriteP99      []float64 `json:"write_p99"`
	ReadP50       []float64 `json:"read_p50"`
	ReadP99       []float64 `json:"read_p99"`
	Sync          []float64 `json:"sync"` // seconds for one sync of the log, on average
	// Answers are those sent to subscribers, per second; nil from a node of a release that cannot follow reads.
	Answers []float64 `json:"answers,omitempty"`
}

// Stage is how long writes took in one stage of the write path.
type Stage struct {
	Name string  `json:"name"`
	P50  float64 `json:"p50"`
	P99  float64 `json:"p99"`
}

// RecentEvent is an event, with the number of similar events, in any group, that followed it closely.
type RecentEvent struct {
	Event
	More int `json:"more,omitempty"`
}

// ActiveChange is a change of members that a node is carrying out.
type ActiveChange struct {
	Group    uint64    `json:"group"`
	Begun    time.Time `json:"begun"`
	Progress Progress  `json:"progress"`
}

// GroupBrief is a short status of a group on one node: enough to tell whether the group needs a closer look.
type GroupBrief struct {
	Group     uint64             `json:"group"`
	Role      string             `json:"role"`
	Leader    uint64             `json:"leader,omitempty"`
	Term      uint64             `json:"term,omitempty"`
	Commit    uint64             `json:"commit,omitempty"`
	Applied   uint64             `json:"applied,omitempty"`
	Trouble   string             `json:"trouble,omitempty"`   // why it does not serve here, or what else is wrong
	Transfers []SnapshotTransfer `json:"transfers,omitempty"` // as in Group
}
