// Package lock has locks that expire, so an owner that dies does not keep its lock. The service and the programs that
// call it share the package.
package lock

import (
	"errors"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// State is the locks that are held.
type State struct {
	Held  statemachine.Map[string, Lease]
	Token uint64    // of the lease that was given last
	Next  time.Time // no lease ends before; zero = none is held
}

// Lease is a lock that somebody holds for a while.
type Lease struct {
	Owner string
	Until time.Time
	// Token grows with each lease. Pass it to the resource that the lock protects, which should refuse a token smaller
	// than one it has seen: an owner that was paused may not know that its lease has ended.
	Token uint64
}

// New returns the state without locks.
func New() *State { return new(State) }

// AcquireArgs name the lock, its future owner, and how long to hold it.
type AcquireArgs struct {
	Name, Owner string
	For         time.Duration
}

// Validate refuses invalid arguments before they enter the log.
func (a AcquireArgs) Validate() error {
	if a.Name == "" || a.Owner == "" || a.For < 0 {
		return errors.New("want a name, an owner and a non-negative duration")
	}
	return nil
}

// ErrHeld is the answer when somebody else holds the lock. The lease that comes with it tells who, and until when.
var ErrHeld = statemachine.NewError("HELD", "somebody else holds the lock")

// acquire takes a lock, or renews the lease of its owner.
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

// ReleaseArgs name the lock to release, and its owner.
type ReleaseArgs struct{ Name, Owner string }

// release gives a lock back, and answers whether its owner still held it.
func (s *State) release(_ statemachine.Meta, a ReleaseArgs) (bool, error) {
	if s.Held.At(a.Name).Owner != a.Owner {
		return false, nil
	}
	s.Held.Delete(a.Name)
	return true, nil
}

func (s *State) holder(name string) (Lease, error) { return s.Held.At(name), nil }

// NextWake asks for a call when the first lease may end.
func (s *State) NextWake() time.Time { return s.Next }

// Wake ends the leases whose time is over, without any client.
func (s *State) Wake(m statemachine.Meta) {
	s.Next = time.Time{}
	s.Held.DeleteFunc(func(_ string, lease Lease) bool { return !lease.Until.After(m.Time) })
	for _, lease := range s.Held.All() {
		if s.Next.IsZero() || lease.Until.Before(s.Next) {
			s.Next = lease.Until
		}
	}
}

// The commands of the service.
var (
	Acquire = statemachine.Write("acquire", (*State).acquire)
	Release = statemachine.Write("release", (*State).release).Frees()
	Holder  = statemachine.Read("holder", (*State).holder)
)
