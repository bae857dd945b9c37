// Command devservice is the service that the tests of connect dev run and edit.
package main

import (
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type State struct{ Jobs []string }

func (s *State) push(statemachine.Meta, struct{}) (int, error) {
	s.Jobs = append(s.Jobs, "job")
	return len(s.Jobs), nil
}

// take panics if there are fewer than 100 jobs.
func (s *State) take(statemachine.Meta, struct{}) (string, error) {
	return s.Jobs[99], nil
}

func (s *State) size(struct{}) (int, error) { return len(s.Jobs), nil }

func main() {
	server.Main(server.Typed(func() *State { return new(State) },
		statemachine.Write("push", (*State).push),
		statemachine.Write("take", (*State).take),
		statemachine.Read("size", (*State).size)))
}
