// Package queue implements a job queue with leases. A worker claims a job, renews the lease while it works, and finishes the job.
// If the lease expires first, the job is requeued, so a job may start several times but finishes once. [Work] implements the worker
// loop.
package queue

import (
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// State holds the unfinished jobs. All fields are Maps, so a write reruns only the watched reads that it affects.
type State struct {
	Ready    statemachine.Map[uint64, string] // unclaimed jobs by ID, oldest first
	Leases   statemachine.Map[uint64, Lease]  // by token
	Ends     statemachine.Map[string, uint64] // lease tokens by expiryKey, earliest expiry first
	Counters statemachine.Map[string, uint64]
}

// Lease is a worker's time-limited claim on a job.
type Lease struct {
	// Token is a fencing token that increases with each claim. The resource that the job modifies should reject tokens below the
	// highest it has seen for that job, because a paused worker may resume after its lease has expired. Restoring a backup rewinds
	// the tokens.
	Token uint64
	ID    uint64
	Job   string
	Until time.Time
}

// expiryKey returns a key that orders leases by expiry time.
func (l Lease) expiryKey() string { return fmt.Sprintf("%019d %d", l.Until.UnixNano(), l.Token) }

// New returns an empty queue.
func New() *State { return new(State) }

// The commands of the service, and its errors.
var (
	Submit = statemachine.Write("submit", (*State).submit)
	// With Frees, workers can drain the queue at the memory limit.
	Claim  = statemachine.Write("claim", (*State).claim).Frees().Waits(ErrEmpty, (*State).readyJobs)
	Renew  = statemachine.Write("renew", (*State).renew).Frees()
	Finish = statemachine.Write("finish", (*State).finish).Frees()
	Size   = statemachine.Read("size", (*State).size)

	ErrEmpty = statemachine.NewError("EMPTY", "no job is ready")
	ErrLost  = statemachine.NewError("LOST", "the lease has ended")
)

// SubmitArgs holds the job to enqueue.
type SubmitArgs struct{ Job string }

// Validate rejects invalid arguments before they enter the log.
func (a SubmitArgs) Validate() error {
	if a.Job == "" {
		return errors.New("job must not be empty")
	}
	return nil
}

func (s *State) submit(_ statemachine.Meta, a SubmitArgs) (uint64, error) {
	id := s.increment("jobs")
	s.Ready.Set(id, a.Job)
	return id, nil
}

// ClaimArgs specifies the lease duration.
type ClaimArgs struct{ For time.Duration }

// Validate rejects invalid arguments before they enter the log.
func (a ClaimArgs) Validate() error {
	if a.For <= 0 || a.For > 24*time.Hour {
		return fmt.Errorf("invalid lease duration %v: want more than 0, and at most 24h", a.For)
	}
	return nil
}

// claim leases the oldest job that is ready.
func (s *State) claim(m statemachine.Meta, a ClaimArgs) (Lease, error) {
	id, job, ok := statemachine.First(s.Ready.All())
	if !ok {
		return Lease{}, ErrEmpty
	}
	s.Ready.Delete(id)
	return s.grant(Lease{Token: s.increment("claims"), ID: id, Job: job, Until: m.Time.Add(a.For)}), nil
}

// readyJobs returns how many claims would succeed.
func (s *State) readyJobs(ClaimArgs) int { return s.Ready.Len() }

// RenewArgs identifies a lease and its new duration, measured from the renewal.
type RenewArgs struct {
	Token uint64
	For   time.Duration
}

// Validate rejects invalid arguments before they enter the log.
func (a RenewArgs) Validate() error { return ClaimArgs{a.For}.Validate() }

func (s *State) renew(m statemachine.Meta, a RenewArgs) (Lease, error) {
	lease, err := s.revoke(a.Token)
	if err != nil {
		return Lease{}, err
	}
	lease.Until = m.Time.Add(a.For)
	return s.grant(lease), nil
}

// FinishArgs identifies the lease of a completed job.
type FinishArgs struct{ Token uint64 }

// finish deletes a job and returns its ID.
func (s *State) finish(_ statemachine.Meta, a FinishArgs) (uint64, error) {
	lease, err := s.revoke(a.Token)
	return lease.ID, err
}

func (s *State) size(struct{}) (int, error) { return s.Ready.Len() + s.Leases.Len(), nil }

// NextWake returns the time at which the next lease expires. Connect calls Wake at that time.
func (s *State) NextWake() time.Time {
	if _, token, ok := statemachine.First(s.Ends.All()); ok {
		return s.Leases.At(token).Until
	}
	return time.Time{}
}

// Wake requeues the jobs whose leases have expired. It runs before any later command, so a late renew or finish fails with ErrLost.
func (s *State) Wake(m statemachine.Meta) {
	for _, token := range s.Ends.All() {
		if s.Leases.At(token).Until.After(m.Time) {
			return
		}
		lease, _ := s.revoke(token)
		s.Ready.Set(lease.ID, lease.Job)
	}
}

func (s *State) grant(lease Lease) Lease {
	s.Leases.Set(lease.Token, lease)
	s.Ends.Set(lease.expiryKey(), lease.Token)
	return lease
}

func (s *State) revoke(token uint64) (Lease, error) {
	lease, ok := s.Leases.Get(token)
	if !ok {
		return Lease{}, ErrLost
	}
	s.Leases.Delete(token)
	s.Ends.Delete(lease.expiryKey())
	return lease, nil
}

func (s *State) increment(name string) uint64 {
	n := s.Counters.At(name) + 1
	s.Counters.Set(name, n)
	return n
}
