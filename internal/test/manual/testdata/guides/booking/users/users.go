// Package users is the example of tables in services.md.
package users

import "github.com/connectraft/connect/statemachine"

type User struct{ Name, Email, Team string }

type State struct {
	Users   statemachine.Table[string, User] // by name
	Indexes statemachine.Indexes             // one such field stores all indexes
}

func New() *State { return new(State) }

func users(s *State) *statemachine.Table[string, User] { return &s.Users }

func emailKey(u User) statemachine.Key { return statemachine.NewKey(u.Email) }
func teamKey(u User) statemachine.Key  { return statemachine.NewKey(u.Team) }

func (s *State) save(_ statemachine.Meta, u User) (struct{}, error) {
	return struct{}{}, s.Users.Put(u.Name, u)
}

type TeamArgs struct {
	Team   string
	Paging statemachine.Paging
}

func (s *State) members(a TeamArgs) (statemachine.Page[User], error) {
	return ByTeam.Page(s, statemachine.NewKey(a.Team), a.Paging)
}

var (
	ByEmail = statemachine.Index("email", users, emailKey).Unique()
	ByTeam  = statemachine.Index("team", users, teamKey)
	Save    = statemachine.Write("save", (*State).save)
	Members = statemachine.Read("members", (*State).members)
)

func (s *State) firstMember(team statemachine.Key) (User, error) {
	rows, err := ByTeam.Range(s, team, team.End())
	if err != nil {
		return User{}, err // ErrIndexing, while the index is built or after its removal
	}
	_, user, _ := statemachine.First(rows)
	return user, nil
}
