package users

import (
	"errors"
	"slices"
	"testing"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestIndexes(t *testing.T) {
	s := smtest.NewService(t, New, Save, Members, ByEmail, ByTeam)
	ann, bob, eve := User{"ann", "ann@example.com", "red"}, User{"bob", "bob@example.com", "blue"}, User{"eve", "eve@example.com", "red"}
	for _, u := range []User{eve, bob, ann} {
		if _, err := Save.Call(t.Context(), s, u); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Save.Call(t.Context(), s, User{"joe", ann.Email, "red"}); !errors.Is(err, statemachine.ErrDuplicate) {
		t.Errorf("a second user with one address got %v, want ErrDuplicate", err)
	}

	page, err := Members.Call(t.Context(), s, TeamArgs{Team: "red"})
	if want := []User{ann, eve}; !slices.Equal(page.Rows, want) || err != nil {
		t.Errorf("Members returned %v, %v; want %v", page.Rows, err, want)
	}
}
