// Package leases registers workers, and removes those that do not renew their lease.
package leases

import (
	"time"

	"github.com/connectraft/connect/statemachine"
)

// TTL is the duration of a lease.
const TTL = 10 * time.Second

type State struct {
	Workers statemachine.Map[string, time.Time] // when each worker registered, by name
	Expiry  statemachine.Timers[string]         // when each worker's lease ends, by name
}

func New() *State { return new(State) }

func (s *State) register(meta statemachine.Meta, name string) (struct{}, error) {
	s.Workers.Set(name, meta.Time)
	s.Expiry.Set(name, meta.Time.Add(TTL))
	return struct{}{}, nil
}

// renew reports whether the worker is still registered.
func (s *State) renew(meta statemachine.Meta, name string) (bool, error) {
	_, exists := s.Workers.Get(name)
	if exists {
		s.Expiry.Set(name, meta.Time.Add(TTL)) // replaces the earlier deadline
	}
	return exists, nil
}

// expire is the handler of the timers. It receives the key of the timer that is due.
func (s *State) expire(_ statemachine.Meta, name string) { s.Workers.Delete(name) }

func expiry(s *State) *statemachine.Timers[string] { return &s.Expiry }

var (
	Register = statemachine.Write("register", (*State).register)
	Renew    = statemachine.Write("renew", (*State).renew).Frees()
	Expire   = statemachine.Timer("expire", expiry, (*State).expire)
)
