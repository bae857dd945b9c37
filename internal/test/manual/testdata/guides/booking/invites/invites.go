package invites

import (
	"time"

	"github.com/connectraft/connect/statemachine"
)

type State struct {
	Invited statemachine.Map[string, time.Time] // when each address was invited
	Expiry  statemachine.Timers[string]
}

func (s *State) invite(meta statemachine.Meta, email string) (struct{}, error) {
	s.Invited.Set(email, meta.Time)
	s.Expiry.Set(email, meta.Time.Add(24*time.Hour)) // replaces any earlier deadline
	return struct{}{}, nil
}

// expire is the handler. It receives the key of the timer that is due.
func (s *State) expire(_ statemachine.Meta, email string) { s.Invited.Delete(email) }

func expiry(s *State) *statemachine.Timers[string] { return &s.Expiry }

var (
	Invite = statemachine.Write("invite", (*State).invite)
	Expire = statemachine.Timer("expire", expiry, (*State).expire)
)
