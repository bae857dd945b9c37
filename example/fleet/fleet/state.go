// Package fleet is a control plane for workers. Workers hold leases, and receive the jobs that fit their capacity.
package fleet

import (
	"time"

	"github.com/connectraft/connect/statemachine"
)

// TTL is how long a worker stays registered after a heartbeat.
const TTL = 10 * time.Second

// Status is the stage of a job.
type Status int

// A job is pending until a worker has capacity for it.
const (
	Pending Status = iota + 1
	Running
	Done
	Failed
)

// Worker is a machine that runs jobs. Its label "pool" restricts which ones.
type Worker struct {
	Name           string
	Capacity, Used int
	Labels         map[string]string
	Seen           time.Time
}

// Job is a unit of work. Its name is unique per owner.
type Job struct {
	ID          uint64
	Owner, Name string
	CPU         int
	Pool        string
	Status      Status
	Worker      string
	Attempt     int
	Created     time.Time
}

// Event is an entry of the audit feed.
type Event struct {
	Kind, Worker string
	Job          uint64
}

// State is the replicated state.
type State struct {
	LastID  uint64
	Workers statemachine.Map[string, Worker]
	Jobs    statemachine.Table[uint64, Job]
	Expiry  statemachine.Timers[string]
	Audit   statemachine.Feed[Event]
	Indexes statemachine.Indexes
}

// New returns the initial state.
func New() *State { return new(State) }

// Jobs returns the table that the indexes cover.
func Jobs(s *State) *statemachine.Table[uint64, Job] { return &s.Jobs }

// The indexes of the jobs. They exist from the first version, so their queries cannot fail with statemachine.ErrIndexing.
var (
	byName   = statemachine.Index("name", Jobs, func(j Job) statemachine.Key { return statemachine.NewKey(j.Owner, j.Name) }).Unique()
	byOwner  = statemachine.Index("owner", Jobs, func(j Job) statemachine.Key { return statemachine.NewKey(j.Owner) })
	byStatus = statemachine.Index("status", Jobs, func(j Job) statemachine.Key { return statemachine.NewKey(j.Status) })
	byWorker = statemachine.Index("worker", Jobs, func(j Job) statemachine.Key {
		if j.Worker == "" {
			return "" // not in the index
		}
		return statemachine.NewKey(j.Worker)
	})
)

// The errors of the service. A job whose name is taken fails with statemachine.ErrDuplicate.
var (
	ErrExists     = statemachine.NewError("EXISTS", "the worker is already registered")
	ErrNotFound   = statemachine.NewError("NOTFOUND", "not found")
	ErrNoCapacity = statemachine.NewError("NOCAPACITY", "not enough capacity")
	ErrStale      = statemachine.NewError("STALE", "the job is in another state")
)

// The commands of the service.
var (
	Register  = statemachine.Write("register", (*State).register)
	Heartbeat = statemachine.Write("heartbeat", (*State).heartbeat).Frees() // adds no data, and must continue when memory is full
	Submit    = statemachine.Write("submit", (*State).submit)
	Gang      = statemachine.Write("gang", (*State).gang)
	Finish    = statemachine.Write("finish", (*State).finish)
	Purge     = statemachine.Write("purge", (*State).purge).Frees()
	ByOwner   = statemachine.Read("by-owner", (*State).ofOwner)
	ByStatus  = statemachine.Read("by-status", (*State).withStatus)
	ByWorker  = statemachine.Read("by-worker", (*State).onWorker)
	GetWorker = statemachine.Read("worker", (*State).worker)
	Audit     = statemachine.ReadFeed("audit", func(s *State) *statemachine.Feed[Event] { return &s.Audit })

	expire = statemachine.Timer("expire", func(s *State) *statemachine.Timers[string] { return &s.Expiry }, (*State).expire)
)

// Declarations lists what the first version consists of.
var Declarations = []statemachine.On[*State]{
	Register, Heartbeat, Submit, Gang, Finish, Purge, ByOwner, ByStatus, ByWorker, GetWorker, Audit,
	byName, byOwner, byStatus, byWorker,
	expire, statemachine.Grace(expire, TTL),
	statemachine.Atomic[*State](),
	statemachine.Temporary[*State](ErrNoCapacity),
	statemachine.HTTPStatus[*State](ErrNotFound, 404),
	statemachine.HTTPStatus[*State](ErrStale, 412),
}

func (s *State) audit(m statemachine.Meta, kind, worker string, job uint64) {
	s.Audit.Append(m, "", Event{kind, worker, job}, statemachine.Retention{Count: 10_000})
}
