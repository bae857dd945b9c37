// Package queue implements a job queue with leases. A worker claims a job, and then finishes it. If
// its lease ends first, the job is requeued, so a job may start several times but finishes once.
// [Work] implements the worker loop.
package queue

import (
	"errors"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// State holds the unfinished jobs by ID.
type State struct {
	Ready   statemachine.Map[uint64, string]
	Running statemachine.Leases[uint64, string]
	LastID  uint64
}

// New returns an empty queue.
func New() *State { return new(State) }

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
	s.LastID++
	s.Ready.Set(s.LastID, a.Job)
	return s.LastID, nil
}

func (s *State) size(struct{}) (int, error) { return s.Ready.Len() + s.Running.Len(), nil }

// readyJobs returns how many claims would succeed.
func (s *State) readyJobs(ClaimArgs) int { return s.Ready.Len() }

// The commands of producers, and the error of a claim.
var (
	Submit = statemachine.Write("submit", (*State).submit)
	Size   = statemachine.Read("size", (*State).size)

	ErrEmpty = statemachine.NewError("EMPTY", "no job is ready")
)

// Job is a claimed job. Its Key is the ID, and its Value the text.
type Job = statemachine.Grant[uint64, string]

// ClaimArgs identifies the worker's user.
type ClaimArgs struct {
	User string `connect:"user"`
}

func (s *State) claim(meta statemachine.Meta, a ClaimArgs) (Job, error) {
	id, text, ok := statemachine.First(s.Ready.All())
	if !ok {
		return Job{}, ErrEmpty
	}
	job, err := s.Running.Grant(meta, id, text, a.User)
	if err == nil {
		s.Ready.Delete(id)
	}
	return job, err
}

func (s *State) finish(_ statemachine.Meta, a statemachine.LeaseArgs[uint64]) (struct{}, error) {
	err := s.Running.Check(a.Key, a.Token, a.User)
	if err == nil {
		s.Running.Delete(a.Key) // does not call requeue
	}
	return struct{}{}, err
}

// requeue runs when a lease expires or is released.
func (s *State) requeue(_ statemachine.Meta, id uint64, text string) { s.Ready.Set(id, text) }

func running(s *State) *statemachine.Leases[uint64, string] { return &s.Running }

// The declarations for workers. With Frees, they can drain the queue at the memory limit.
var (
	Lease  = statemachine.Lease("job", running, 10*time.Second, (*State).requeue)
	Claim  = statemachine.Write("claim", (*State).claim).Frees().Waits(ErrEmpty, (*State).readyJobs)
	Finish = statemachine.Write("finish", (*State).finish).Frees()
)
