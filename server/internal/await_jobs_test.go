// The files await_*_test.go test writes that wait, on every interface. This one is a job queue, with the
// worker of docs/watches.md.

package internal_test

import (
	"context"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/statemachine"
)

type State struct {
	Ready   statemachine.Map[uint64, string] // the jobs that workers can take, by ID
	Delayed statemachine.Map[uint64, string]
	Due     statemachine.Timers[uint64] // when each delayed job becomes ready
	LastID  uint64
}

func New() *State { return new(State) }

type PushArgs struct {
	Job   string
	After time.Duration
}

func (s *State) push(meta statemachine.Meta, a PushArgs) (uint64, error) {
	s.LastID++
	if a.After > 0 {
		s.Delayed.Set(s.LastID, a.Job)
		s.Due.Set(s.LastID, meta.Time.Add(a.After))
	} else {
		s.Ready.Set(s.LastID, a.Job)
	}
	return s.LastID, nil
}

func (s *State) release(_ statemachine.Meta, id uint64) {
	s.Ready.Set(id, s.Delayed.At(id))
	s.Delayed.Delete(id)
}

func (s *State) pop(statemachine.Meta, struct{}) (string, error) {
	id, job, ok := statemachine.First(s.Ready.All())
	if !ok {
		return "", ErrEmpty
	}
	s.Ready.Delete(id)
	return job, nil
}

// poppable returns how many calls of pop would succeed.
func (s *State) poppable(struct{}) int { return s.Ready.Len() }

func due(s *State) *statemachine.Timers[uint64] { return &s.Due }

var (
	ErrEmpty = statemachine.NewError("EMPTY", "no job is ready")

	Push    = statemachine.Write("push", (*State).push)
	Pop     = statemachine.Write("pop", (*State).pop).Frees().Waits(ErrEmpty, (*State).poppable)
	Release = statemachine.Timer("release", due, (*State).release)
)

func work(ctx context.Context, c *client.Client, do func(job string)) error {
	for {
		job, err := Pop.Await(ctx, c, struct{}{})
		if err != nil {
			return err
		}
		do(job)
	}
}
