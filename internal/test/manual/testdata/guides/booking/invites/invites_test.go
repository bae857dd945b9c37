package invites

import (
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestInvitationExpires(t *testing.T) {
	count := statemachine.Read("count", func(s *State, _ struct{}) (int, error) { return s.Invited.Len(), nil })
	s := smtest.NewService(t, func() *State { return new(State) }, Invite, Expire, count)
	if _, err := Invite.Call(t.Context(), s, "ann@example.com"); err != nil {
		t.Fatal(err)
	}
	for _, want := range []int{1, 0} {
		s.Advance(12 * time.Hour)
		if got, err := count.Call(t.Context(), s, struct{}{}); got != want || err != nil {
			t.Errorf("got %d invitations, %v; want %d", got, err, want)
		}
	}
}
