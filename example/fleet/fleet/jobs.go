package fleet

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/statemachine"
)

// Spec describes a new job. An empty Pool allows every worker.
type Spec struct {
	Owner, Name string
	CPU         int
	Pool        string
}

// Validate requires an owner, a name and a size.
func (a Spec) Validate() error {
	if a.Owner == "" || a.Name == "" || a.CPU <= 0 {
		return errors.New("want an owner, a name and positive CPU")
	}
	return nil
}

func (s *State) submit(m statemachine.Meta, a Spec) (Job, error) {
	s.LastID++
	j := Job{ID: s.LastID, Owner: a.Owner, Name: a.Name, CPU: a.CPU, Pool: a.Pool, Status: Pending, Created: m.Time}
	if err := s.Jobs.Put(j.ID, j); err != nil {
		return Job{}, err
	}
	s.audit(m, "submitted", "", j.ID)
	s.start(m, j)
	return s.Jobs.At(j.ID), nil
}

// update stores a job whose owner and name have not changed, so that it cannot be a duplicate.
func (s *State) update(j Job) { _ = s.Jobs.Put(j.ID, j) }

// GangArgs are the arguments of Gang.
type GangArgs struct{ Jobs []Spec }

// Validate reports the first invalid job.
func (a GangArgs) Validate() error {
	for i, j := range a.Jobs {
		if err := j.Validate(); err != nil {
			return fmt.Errorf("job %d: %w", i+1, err)
		}
	}
	return nil
}

// gang starts all jobs or none: an error rolls back the earlier ones.
func (s *State) gang(m statemachine.Meta, a GangArgs) (ids []uint64, _ error) {
	for _, spec := range a.Jobs {
		j, err := s.submit(m, spec)
		if err != nil {
			return nil, err
		}
		if j.Status != Running {
			return nil, ErrNoCapacity
		}
		ids = append(ids, j.ID)
	}
	return ids, nil
}

// FinishArgs are the arguments of Finish. Attempt rejects the report of a worker that has lost the job.
type FinishArgs struct {
	ID      uint64
	Attempt int
	OK      bool
}

func (s *State) finish(m statemachine.Meta, a FinishArgs) (Job, error) {
	j, ok := s.Jobs.Get(a.ID)
	if !ok {
		return Job{}, ErrNotFound
	}
	if j.Status != Running || j.Attempt != a.Attempt {
		return j, ErrStale
	}
	w := s.Workers.At(j.Worker)
	w.Used -= j.CPU
	s.Workers.Set(w.Name, w)
	j.Status, j.Worker = Failed, ""
	if a.OK {
		j.Status = Done
	}
	s.update(j)
	s.audit(m, "finished", w.Name, j.ID)
	s.schedule(m)
	return j, nil
}

func (s *State) purge(_ statemachine.Meta, id uint64) (struct{}, error) {
	j, ok := s.Jobs.Get(id)
	if !ok {
		return struct{}{}, ErrNotFound
	}
	if j.Status == Running {
		return struct{}{}, ErrStale
	}
	s.Jobs.Delete(id)
	return struct{}{}, nil
}

// The arguments of the reads that list jobs.
type (
	OwnerArgs struct {
		Owner string
		statemachine.Paging
	}
	StatusArgs struct {
		Status Status
		statemachine.Paging
	}
	WorkerArgs struct {
		Worker string
		statemachine.Paging
	}
)

// Page is a page of jobs, ordered by their IDs.
type Page = statemachine.Page[Job]

func (s *State) ofOwner(a OwnerArgs) (Page, error) {
	return byOwner.Page(s, statemachine.NewKey(a.Owner), a.Paging)
}

func (s *State) withStatus(a StatusArgs) (Page, error) {
	return byStatus.Page(s, statemachine.NewKey(a.Status), a.Paging)
}

func (s *State) onWorker(a WorkerArgs) (Page, error) {
	return byWorker.Page(s, statemachine.NewKey(a.Worker), a.Paging)
}
