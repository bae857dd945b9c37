package admin

import "time"

// StepNoLeader is the Step of a change that waits for a leader, because only a leader can make it.
const StepNoLeader = "waiting for a leader"

// Progress tells what a change is doing.
type Progress struct {
	Step    string           `json:"step"`
	Members []MemberProgress `json:"members,omitempty"` // those that the step waits for
}

// MemberProgress is how far a member is from the leader.
type MemberProgress struct {
	ID        uint64 `json:"id"`
	Connected bool   `json:"connected"`
	Entries   uint64 `json:"entries_behind"`
	Bytes     int64  `json:"bytes_behind"`
	Snapshot  uint64 `json:"snapshot,omitempty"`  // index of the snapshot that it is being sent
	Restoring bool   `json:"restoring,omitempty"` // it has the snapshot, and its state machine is reading it
	Shards    int    `json:"shards,omitempty"`    // shard replicas left on a decommissioning member
}

// Event is one line of the answer to GET /v1/events: something that has happened on a node. Empty lines in between are
// keep-alives.
type Event struct {
	Node uint64    `json:"node"`
	Time time.Time `json:"time"`
	// Kind is the kind of event; connect events --help lists them. Fields that a kind does not use are zero.
	Kind   string        `json:"kind"`
	Group  uint64        `json:"group,omitempty"` // 0 = the node as a whole
	Peer   uint64        `json:"peer,omitempty"`  // the other node, or the leader
	Term   uint64        `json:"term,omitempty"`
	Index  uint64        `json:"index,omitempty"`
	Bytes  int64         `json:"bytes,omitempty"`
	Took   time.Duration `json:"took_ns,omitempty"`
	Stood  time.Duration `json:"stood_ns,omitempty"` // the part of Took in which no command was applied
	Detail string        `json:"detail,omitempty"`
	// Missed is how many events before this one were dropped because they were not read in time.
	Missed uint64 `json:"missed,omitempty"`
}
