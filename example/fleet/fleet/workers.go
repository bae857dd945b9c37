package fleet

import (
	"errors"

	"github.com/connectraft/connect/statemachine"
)

// attemptsMax is the number of lost workers after which a job fails.
const attemptsMax = 3

// RegisterArgs are the arguments of Register.
type RegisterArgs struct {
	Name     string
	Capacity int
	Labels   map[string]string
}

// Validate requires a name and a capacity.
func (a RegisterArgs) Validate() error {
	if a.Name == "" || a.Capacity <= 0 {
		return errors.New("want a name and a positive capacity")
	}
	return nil
}

func (s *State) register(m statemachine.Meta, a RegisterArgs) (struct{}, error) {
	if _, ok := s.Workers.Get(a.Name); ok {
		return struct{}{}, ErrExists
	}
	s.Workers.Set(a.Name, Worker{Name: a.Name, Capacity: a.Capacity, Labels: a.Labels, Seen: m.Time})
	s.Expiry.Set(a.Name, m.Time.Add(TTL))
	s.audit(m, "registered", a.Name, 0)
	s.schedule(m)
	return struct{}{}, nil
}

// heartbeat renews the lease of a worker, and returns its jobs.
func (s *State) heartbeat(m statemachine.Meta, name string) ([]Job, error) {
	w, err := s.worker(name)
	if err != nil {
		return nil, err
	}
	w.Seen = m.Time
	s.Workers.Set(name, w)
	s.Expiry.Set(name, m.Time.Add(TTL))
	return byWorker.List(s, statemachine.NewKey(name))
}

func (s *State) expire(m statemachine.Meta, name string) {
	s.Workers.Delete(name)
	s.audit(m, "expired", name, 0)
	jobs, _ := byWorker.List(s, statemachine.NewKey(name))
	for _, j := range jobs {
		j.Status, j.Worker = Pending, ""
		if j.Attempt >= attemptsMax {
			j.Status = Failed
		}
		s.update(j)
	}
	s.schedule(m)
}

func (s *State) worker(name string) (Worker, error) {
	w, ok := s.Workers.Get(name)
	if !ok {
		return w, ErrNotFound
	}
	return w, nil
}

// schedule starts the pending jobs that fit, oldest first.
func (s *State) schedule(m statemachine.Meta) {
	jobs, _ := byStatus.List(s, statemachine.NewKey(Pending))
	for _, j := range jobs {
		s.start(m, j)
	}
}

// start assigns a job to the worker with the most free capacity, if the job fits.
func (s *State) start(m statemachine.Meta, j Job) {
	var best Worker
	for _, w := range s.Workers.Scan() { // All would copy each worker's labels for a rollback
		if isInPool := j.Pool == "" || w.Labels["pool"] == j.Pool; isInPool && w.free() > best.free() {
			best = w
		}
	}
	if best.free() < j.CPU {
		return
	}
	best.Used += j.CPU
	s.Workers.Set(best.Name, best)
	j.Status, j.Worker = Running, best.Name
	j.Attempt++
	s.update(j)
	s.audit(m, "assigned", best.Name, j.ID)
}

func (w Worker) free() int { return w.Capacity - w.Used }
