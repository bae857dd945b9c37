package main

import (
	"context"
	"os"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// state holds a counter for each key. A timer or an effect increments its key's counter when it completes.
type state struct {
	Counters statemachine.Map[string, int]
	Timers   statemachine.Timers[string]
	Jobs     statemachine.Outbox[job]
}

type timerArgs struct {
	Key string
	At  time.Time
}

// job is an effect that blocks in the process whose ID is BlockedIn, so the next leader has to complete it.
type job struct {
	Key       string
	BlockedIn int
}

func (s *state) increment(key string) int {
	s.Counters.Set(key, s.Counters.At(key)+1)
	return s.Counters.At(key)
}

type keyArgs struct{ Key string }

var (
	increment = statemachine.Write("increment", func(s *state, _ statemachine.Meta, a keyArgs) (int, error) {
		return s.increment(a.Key), nil
	}).Key("Key")
	get = statemachine.Read("get", func(s *state, a keyArgs) (int, error) { return s.Counters.At(a.Key), nil }).Key("Key")

	schedule = statemachine.Write("schedule", func(s *state, _ statemachine.Meta, a timerArgs) (int, error) {
		s.Timers.Set(a.Key, a.At)
		return s.Counters.At(a.Key), nil
	}).Key("Key")
	submit = statemachine.Write("submit", func(s *state, m statemachine.Meta, j job) (int, error) {
		s.Jobs.Add(m, j)
		return s.Counters.At(j.Key), nil
	}).Key("Key")
)

func service() server.Service {
	timer := statemachine.Timer("timer", func(s *state) *statemachine.Timers[string] { return &s.Timers },
		func(s *state, _ statemachine.Meta, key string) { s.increment(key) })
	effect := statemachine.Effect("job", func(s *state) *statemachine.Outbox[job] { return &s.Jobs },
		func(s *state, _ statemachine.Meta, j job, _ struct{}, _ error) { s.increment(j.Key) })
	return server.Typed(func() *state { return new(state) }, increment, get, schedule, submit, timer, effect.Bind(runJob))
}

func runJob(ctx context.Context, _ statemachine.Caller, _ string, j job) (struct{}, error) {
	if j.BlockedIn == os.Getpid() {
		<-ctx.Done()
	}
	return struct{}{}, ctx.Err()
}
