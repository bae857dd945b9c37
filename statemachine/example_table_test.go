package statemachine_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/connectraft/connect/statemachine"
)

// A unique index finds users by their email address, and rejects a second user with the same one.
func ExampleTable() {
	type User struct{ Name, Email string }
	type State struct {
		Users   statemachine.Table[string, User]
		Indexes statemachine.Indexes
	}
	users := func(s *State) *statemachine.Table[string, User] { return &s.Users }
	byEmail := statemachine.Index("email", users, func(u User) statemachine.Key { return statemachine.NewKey(u.Email) }).Unique()

	register := statemachine.Write("register", func(s *State, _ statemachine.Meta, u User) (struct{}, error) {
		return struct{}{}, s.Users.Put(u.Name, u)
	})
	find := statemachine.Read("find", func(s *State, email string) (string, error) {
		u, _, err := byEmail.Get(s, statemachine.NewKey(email))
		return u.Name, err
	})

	ctx := context.Background()
	caller := withoutCluster(statemachine.NewMachine(func() *State { return new(State) }, register, find, byEmail))
	for _, name := range []string{"ann", "bob"} {
		_, err := register.Call(ctx, caller, User{name, "ann@example.com"})
		fmt.Println(name, "is a duplicate:", errors.Is(err, statemachine.ErrDuplicate))
	}
	fmt.Println(find.Call(ctx, caller, "ann@example.com"))
	// Output:
	// ann is a duplicate: false
	// bob is a duplicate: true
	// ann <nil>
}
