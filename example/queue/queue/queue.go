// Package queue is a queue of jobs with leases. A worker claims a job, renews its lease while it works, and finishes the job. If the
// lease ends first, the job is offered again. So a job may be begun more than once, and is finished once. [Work] is a whole worker.
package queue

import (
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// State is the jobs that are not finished. It has only Maps, so a write runs only the followed reads that it concerns.
type State struct {
	Ready    statemachine.Map[uint64, string] // the jobs without a lease, by id: the oldest comes first
	Leases   statemachine.Map[uint64, Lease]  // by token
	Ends     statemachine.Map[string, uint64] // the tokens, by endKey: the lease that ends next comes first
	Counters statemachine.Map[string, uint64]
}

// Lease is a job that a worker has for a while.
type Lease struct {
	// Token grows with each claim. Pass it to the resource that the job changes, which should refuse a token smaller than one it has
	// seen for that job: a worker that was paused may not know that its lease has ended. A restore from a backup sets it back.
	Token uint64
	ID    uint64
	Job   string
	Until time.Time
}

// endKey sorts leases by their end.
func (l Lease) endKey() string { return fmt.Sprintf("%019d %d", l.Until.UnixNano(), l.Token) }

// New returns an empty queue.
func New() *State { return new(State) }

// The commands of the service, and its errors.
var (
	Submit = statemachine.Write("submit", (*State).submit)
	Claim  = statemachine.Write("claim", (*State).claim).Frees() // workers must be able to empty a queue that has filled the memory
	Renew  = statemachine.Write("renew", (*State).renew).Frees()
	Finish = statemachine.Write("finish", (*State).finish).Frees()
	Offers = statemachine.Read("offers", (*State).offers)
	Size   = statemachine.Read("size", (*State).size)

	ErrEmpty = statemachine.NewError("EMPTY", "no job is ready")
	ErrLost  = statemachine.NewError("LOST", "the lease has ended")
)

// SubmitArgs have a new job.
type SubmitArgs struct{ Job string }

// Validate refuses invalid arguments before they enter the log.
func (a SubmitArgs) Validate() error {
	if a.Job == "" {
		return errors.New("job must not be empty")
	}
	return nil
}

// submit adds a job, and returns its id.
func (s *State) submit(_ statemachine.Meta, a SubmitArgs) (uint64, error) {
	id := s.count("jobs")
	s.offer(id, a.Job)
	return id, nil
}

// ClaimArgs say how long the lease lasts.
type ClaimArgs struct{ For time.Duration }

// Validate refuses invalid arguments before they enter the log.
func (a ClaimArgs) Validate() error {
	if a.For <= 0 || a.For > 24*time.Hour {
		return fmt.Errorf("invalid lease duration %v: want more than 0, and at most 24h", a.For)
	}
	return nil
}

// claim leases the oldest job that is ready.
func (s *State) claim(m statemachine.Meta, a ClaimArgs) (Lease, error) {
	for id, job := range s.Ready.All() {
		s.Ready.Delete(id)
		return s.grant(Lease{Token: s.count("claims"), ID: id, Job: job, Until: m.Time.Add(a.For)}), nil
	}
	return Lease{}, ErrEmpty
}

// RenewArgs name a lease, and say how long it lasts from now on.
type RenewArgs struct {
	Token uint64
	For   time.Duration
}

// Validate refuses invalid arguments before they enter the log.
func (a RenewArgs) Validate() error { return ClaimArgs{a.For}.Validate() }

func (s *State) renew(m statemachine.Meta, a RenewArgs) (Lease, error) {
	lease, err := s.revoke(a.Token)
	if err != nil {
		return Lease{}, err
	}
	lease.Until = m.Time.Add(a.For)
	return s.grant(lease), nil
}

// FinishArgs name the lease of a job that is done.
type FinishArgs struct{ Token uint64 }

// finish removes a job for good, and returns its id.
func (s *State) finish(_ statemachine.Meta, a FinishArgs) (uint64, error) {
	lease, err := s.revoke(a.Token)
	return lease.ID, err
}

// offers returns how often a job has become ready. Workers follow this read, and claim until ErrEmpty after each answer.
//
// The number only grows, so no worker can miss a change. The size would not do: if it goes from 1 to 0 and back at once, a subscriber
// may be told nothing, and would sleep while a job is ready.
func (s *State) offers(struct{}) (uint64, error) { return s.Counters.At("offers"), nil }

// size returns how many jobs are not finished.
func (s *State) size(struct{}) (int, error) { return s.Ready.Len() + s.Leases.Len(), nil }

// NextWake asks for a call when the next lease ends.
func (s *State) NextWake() time.Time {
	for _, token := range s.Ends.All() {
		return s.Leases.At(token).Until
	}
	return time.Time{}
}

// Wake offers the jobs again whose leases have ended. It runs before any later command, so a late renew or finish finds no lease.
func (s *State) Wake(m statemachine.Meta) {
	for _, token := range s.Ends.All() {
		if s.Leases.At(token).Until.After(m.Time) {
			return
		}
		lease, _ := s.revoke(token)
		s.offer(lease.ID, lease.Job)
	}
}

func (s *State) offer(id uint64, job string) {
	s.Ready.Set(id, job)
	s.count("offers")
}

func (s *State) grant(lease Lease) Lease {
	s.Leases.Set(lease.Token, lease)
	s.Ends.Set(lease.endKey(), lease.Token)
	return lease
}

func (s *State) revoke(token uint64) (Lease, error) {
	lease, ok := s.Leases.Get(token)
	if !ok {
		return Lease{}, ErrLost
	}
	s.Leases.Delete(token)
	s.Ends.Delete(lease.endKey())
	return lease, nil
}

// count adds one to a counter, and returns the sum.
func (s *State) count(name string) uint64 {
	n := s.Counters.At(name) + 1
	s.Counters.Set(name, n)
	return n
}
