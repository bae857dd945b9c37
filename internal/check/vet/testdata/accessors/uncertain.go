package accessors

import (
	"context"

	"github.com/connectraft/connect/server"
	sm "github.com/connectraft/connect/statemachine"
)

func usersOrScratch(s *State, isDryRun bool) *sm.Table[string, int] {
	if isDryRun {
		return new(sm.Table[string, int])
	}
	return &s.Users
}

func look(s *State, name string, touch bool) {
	if touch {
		users(s).Delete(name)
	}
}

var Selected = func(s *State) *sm.Table[string, int] { return &s.Users }

var _ = sm.Read("may-change", func(s *State, name string) (int, error) {
	usersOrScratch(s, true).Delete(name) // want a read changes the state
	Selected(s).Delete(name)             // want a read changes the state
	look(s, name, false)                 // want a read changes the state
	return 0, nil
})

var errFull = sm.NewError("FULL", "too many guests")

var _ = sm.Write("demote", func(s *State, _ sm.Meta, name string) (int, error) {
	users(s).Delete(name) // want not rolled back
	if s.Guests.Len() > 10 {
		return 0, errFull
	}
	return 0, s.Guests.Put(name, 0)
})

func whileLeader(service server.Service, s *State) server.Service {
	return service.WhileLeader(func(context.Context, sm.Caller) {
		users(s).Delete("") // want WhileLeader function changes the state
		users(new(State)).Delete("")
	})
}
