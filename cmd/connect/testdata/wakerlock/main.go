// Wakerlock serves locks that expire through a Waker. It has no rules, so another service can replace it.
package main

import (
	"errors"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// State holds the active leases by lock name.
type State struct {
	Held  statemachine.Map[string, Lease]
	Token uint64    // most recently issued fencing token
	Next  time.Time // lower bound of the next expiry; zero if no lock is held
}

// Lease is the time-limited ownership of a lock.
type Lease struct {
	Owner string
	Until time.Time
	// Token is a fencing token that increases with each lease. The protected resource should reject tokens below the highest it has
	// seen, because a paused owner may resume after its lease has expired.
	Token uint64
}

// New returns an empty state.
func New() *State { return new(State) }

// AcquireArgs requests the lock Name for Owner, with a lease of duration For.
type AcquireArgs struct {
	Name, Owner string
	For         time.Duration
}

// Validate rejects invalid arguments before they enter the log.
func (a AcquireArgs) Validate() error {
	if a.Name == "" || a.Owner == "" || a.For < 0 {
		return errors.New("want a name, an owner and a non-negative duration")
	}
	return nil
}

// ErrHeld is returned, together with the current lease, if another owner holds the lock.
var ErrHeld = statemachine.NewError("HELD", "the lock is held by another owner")

// acquire takes a free lock, or renews the lease if the caller already owns it.
func (s *State) acquire(m statemachine.Meta, a AcquireArgs) (Lease, error) {
	lease, isHeld := s.Held.Get(a.Name)
	if isHeld && lease.Owner != a.Owner {
		return lease, ErrHeld
	}
	if !isHeld {
		s.Token++
		lease = Lease{Owner: a.Owner, Token: s.Token}
	}
	lease.Until = m.Time.Add(a.For)
	s.Held.Set(a.Name, lease)
	if s.Next.IsZero() || lease.Until.Before(s.Next) {
		s.Next = lease.Until
	}
	return lease, nil
}

// acquirable returns how many calls of acquire would succeed.
func (s *State) acquirable(a AcquireArgs) int {
	if lease, isHeld := s.Held.Get(a.Name); isHeld && lease.Owner != a.Owner {
		return 0
	}
	return 1
}

// ReleaseArgs identifies the lock to release and its owner.
type ReleaseArgs struct{ Name, Owner string }

// release frees a lock and reports whether the caller still held it.
func (s *State) release(_ statemachine.Meta, a ReleaseArgs) (bool, error) {
	if s.Held.At(a.Name).Owner != a.Owner {
		return false, nil
	}
	s.Held.Delete(a.Name)
	return true, nil
}

func (s *State) holder(name string) (Lease, error) { return s.Held.At(name), nil }

// NextWake returns the earliest time at which a lease may expire. Connect calls Wake at that time.
func (s *State) NextWake() time.Time { return s.Next }

// Wake deletes the expired leases.
func (s *State) Wake(m statemachine.Meta) {
	s.Next = time.Time{}
	s.Held.DeleteFunc(func(_ string, lease Lease) bool { return !lease.Until.After(m.Time) })
	for _, lease := range s.Held.All() {
		if s.Next.IsZero() || lease.Until.Before(s.Next) {
			s.Next = lease.Until
		}
	}
}

// The commands of the service. Acquire.Call tries to take a lock, and Acquire.Await waits for it. Its key gives each lock its own
// queue of waiters.
var (
	Acquire = statemachine.Write("acquire", (*State).acquire).Key("Name").Waits(ErrHeld, (*State).acquirable)
	Release = statemachine.Write("release", (*State).release).Frees()
	Holder  = statemachine.Read("holder", (*State).holder)
)

func main() { server.Main(server.Typed(New, Acquire, Release, Holder)) }
