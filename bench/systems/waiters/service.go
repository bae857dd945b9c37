package main

import "github.com/connectraft/connect/statemachine"

// state holds the ready jobs of all queues, by queue and ID.
type state struct {
	Jobs   statemachine.Map[statemachine.Key, job]
	Counts statemachine.Map[string, int]
}

// job identifies the producer that awaits its delivery.
type job struct{ Producer int }

type pushArgs struct {
	Queue    string
	Producer int
}

// takeArgs has the name of the worker, which the condition ignores.
type takeArgs struct{ Queue, Worker string }

func (s *state) push(_ statemachine.Meta, a pushArgs) (struct{}, error) {
	count := s.Counts.At(a.Queue)
	s.Jobs.Set(statemachine.NewKey(a.Queue, count), job{a.Producer})
	s.Counts.Set(a.Queue, count+1)
	return struct{}{}, nil
}

func (s *state) take(_ statemachine.Meta, a takeArgs) (job, error) {
	count := s.ready(a)
	if count == 0 {
		return job{}, errEmpty
	}

	key := statemachine.NewKey(a.Queue, count-1)
	last := s.Jobs.At(key)
	s.Jobs.Delete(key)
	s.Counts.Set(a.Queue, count-1)
	return last, nil
}

func (s *state) ready(a takeArgs) int { return s.Counts.At(a.Queue) }

var (
	errEmpty = statemachine.NewError("EMPTY", "no job is ready")

	push = statemachine.Write("push", (*state).push).Key("Queue")
	take = statemachine.Write("take", (*state).take).Key("Queue").Waits(errEmpty, (*state).ready)
)
