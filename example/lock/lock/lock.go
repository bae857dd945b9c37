// Package lock implements locks that expire, so a crashed owner cannot hold one forever. Both the
// server and its clients import it.
package lock

import (
	"errors"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// State holds the locks by name.
type State struct {
	Locks statemachine.Leases[string, Tenure]
}

// Tenure describes who holds a lock.
type Tenure struct {
	Owner string
	Since time.Time
}

// AcquireArgs requests the lock Name for Owner.
type AcquireArgs struct {
	Name, Owner string
	User        string `connect:"user"` // set by Connect
}

func (s *State) acquire(meta statemachine.Meta, a AcquireArgs) (statemachine.Grant[string, Tenure], error) {
	return s.Locks.Grant(meta, a.Name, Tenure{a.Owner, meta.Time}, a.User) // or ErrHeld
}

// acquirable returns how many calls of acquire would succeed.
func (s *State) acquirable(a AcquireArgs) int {
	if _, isHeld := s.Locks.Get(a.Name); isHeld {
		return 0
	}
	return 1
}

func locks(s *State) *statemachine.Leases[string, Tenure] { return &s.Locks }

// The declarations for the holders of locks.
var (
	Lease   = statemachine.Lease("lock", locks, 10*time.Second, nil)
	Acquire = statemachine.Write("acquire", (*State).acquire).Key("Name").Waits(statemachine.ErrHeld, (*State).acquirable)
)

// New returns a state in which all locks are free.
func New() *State { return new(State) }

func (s *State) holder(name string) (Tenure, error) {
	tenure, _ := s.Locks.Get(name)
	return tenure, nil
}

// Holder returns who holds a lock, or the zero value.
var Holder = statemachine.Read("holder", (*State).holder).Key()

// Validate rejects invalid arguments before they enter the log.
func (a AcquireArgs) Validate() error {
	if a.Name == "" || a.Owner == "" {
		return errors.New("want a name and an owner")
	}
	return nil
}
