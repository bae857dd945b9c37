package accessors

import sm "github.com/connectraft/connect/statemachine"

type State struct {
	Users, Guests sm.Table[string, int]
	Usage         Usage
}

type Usage struct{ Reads int }

func users(s *State) *sm.Table[string, int]     { return &s.Users }
func (s *State) guests() *sm.Table[string, int] { return &s.Guests }
func usage(s *State) *Usage                     { return &s.Usage }
func (u *Usage) reads() *int                    { return &u.Reads }
func (u Usage) copiedReads() *int               { return &u.Reads }
func second(_, s *State) *int                   { return &usage(s).Reads }

func either(s *State, isGuest bool) *sm.Table[string, int] {
	if isGuest {
		return &s.Guests
	}
	return &s.Users
}

var _ = sm.Read("changes", func(s *State, name string) (int, error) {
	users(s).Delete(name)            // want a read changes the state through users(s)
	s.guests().Delete(name)          // want a read changes the state
	(*State).guests(s).Delete(name)  // want a read changes the state
	either(s, name == "").Delete("") // want a read changes the state
	usage(s).Reads++                 // want a read changes the state
	*s.Usage.reads() = 0             // want a read changes the state
	*second(new(State), s) = 0       // want a read changes the state
	table := users(s)
	table.Delete(name) // want a read changes the state
	return 0, nil
})

func snapshotOf(s *State) *Usage {
	copied := s.Usage
	return &copied
}

var _ = sm.Read("copies", func(s *State, name string) (int, error) {
	users(new(State)).Delete(name)
	*second(s, new(State)) = 0
	*s.Usage.copiedReads() = 0
	snapshotOf(s).Reads++
	first, other := s.Usage, *usage(s)
	*first.reads() = 0
	other.Reads++
	return users(s).At(name) + first.Reads + other.Reads, nil
})
