// Pending is a service for the browser test. It creates timers and failing outbox items whose text is markup.
package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type state struct {
	Timers statemachine.Timers[string]
	Outbox statemachine.Outbox[string]
}

func newState() *state {
	s := new(state)
	s.Timers.Set("<img src=x>", time.Unix(1, 0)) // calls fill at startup
	return s
}

func (s *state) fill(m statemachine.Meta, text string) {
	for i := range 25 {
		s.Timers.Set(fmt.Sprint(text, i), m.Time.Add(24*time.Hour))
		s.Outbox.Add(m, text)
	}
}

func reject(_ context.Context, _ statemachine.Caller, _, text string) (bool, error) {
	return false, errors.New("rejected " + text)
}

func main() {
	same := func(text string) string { return text }
	server.Main(server.Typed(newState,
		statemachine.Read("count", func(s *state, _ struct{}) (int, error) { return s.Outbox.Len(), nil }),
		statemachine.Timer("fill", func(s *state) *statemachine.Timers[string] { return &s.Timers }, (*state).fill),
		statemachine.Effect("send", func(s *state) *statemachine.Outbox[string] { return &s.Outbox },
			func(*state, statemachine.Meta, string, bool, error) {}).Tenant(same).OrderBy(same).Bind(reject)))
}
