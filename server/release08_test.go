package server_test

import (
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Commit 69a17406 wrote the directory, with the README's machine and server.Typed. Three votes are in a snapshot, and two follow it.
func TestRelease08TypedDirectoryOpensWithNew(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, server.New(newPoll), 1)
		c.Kill(0)
		c.Dirs[0] = releasedDirectory(t, "release-0.8/typed.zip")

		c.Restart(0)
		wantVotes(t, c.Servers[0], 6)
	})
}

// wrapRelease08 has the constraint that New and Methods had in release 0.8.
func wrapRelease08[M statemachine.StateMachine[C, R], C, R any](newMachine func() M) (inferred, explicit server.Service) {
	apply, query := statemachine.Methods(newMachine)
	statemachine.Methods[M, C, R](newMachine)
	server.Typed(newMachine, apply, query)
	return server.New(newMachine), server.New[M, C, R](newMachine)
}

// The API check of .ci/run accepts the relaxed constraints of New and Methods, because these programs still compile.
func TestRelease08CallsOfNewCompile(t *testing.T) {
	t.Parallel()
	type command = *statemachine.Command[*Journal, []byte, []byte]
	newInterface := func() bytesMachine { return NewJournal() }

	var inferredNew func(func() *Journal, ...statemachine.On[*Journal]) server.Service = server.New
	var inferredMethods func(func() *Journal) (command, command) = statemachine.Methods
	explicitNew, explicitMethods := server.New[*Journal, []byte, []byte], statemachine.Methods[*Journal, []byte, []byte]
	wrappedInferred, wrappedExplicit := wrapRelease08(NewJournal)
	apply, _ := inferredMethods(NewJournal)
	_, query := explicitMethods(NewJournal)
	interfaceApply, interfaceQuery := statemachine.Methods(newInterface)

	for name, service := range map[string]server.Service{
		"inferred":                  server.New(NewJournal),
		"partly explicit":           server.New[*Journal](NewJournal),
		"explicit":                  server.New[*Journal, []byte, []byte](NewJournal),
		"wrapper, inferred":         wrappedInferred,
		"wrapper, explicit":         wrappedExplicit,
		"function value, inferred":  inferredNew(NewJournal),
		"function value, explicit":  explicitNew(NewJournal),
		"function value of Methods": server.Typed(NewJournal, apply, query),
		"interface":                 server.New(newInterface),
		"interface and Methods":     server.Typed(newInterface, interfaceApply, interfaceQuery),
	} {
		if _, err := service.NewMachine(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
