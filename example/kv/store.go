package main

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// store is the state machine.
type store struct {
	databases [databaseCount]database
	highest   int    // no write has reached a database with a higher number, so loops can end there
	numbers   uint64 // see Databases

	scripts   scripts
	libraries libraries
	generator script.Generator // of math.random
	entry     logEntry

	drawn   uint64    // random numbers drawn so far, for SPOP
	made    uint64    // collections created so far
	freezes uint64    // how often this replica has frozen the state
	overdue time.Time // the due time, while Wake has left expired keys; else zero

	notifier
	commands commandTable
	engine   *script.Engine
	clock    clock
	requests *sync.Pool // of *request: allocating one takes longer than most commands
}

var (
	_ statemachine.Freezer = (*store)(nil)
	_ statemachine.Waker   = (*store)(nil)
)

func newStore() *store {
	return &store{commands: commands, engine: new(script.Engine), clock: newClock(),
		requests: &sync.Pool{New: func() any { return new(request) }}}
}

// Apply executes a command that changes the state.
func (s *store) Apply(meta statemachine.Meta, c server.Command) (any, error) {
	s.setTime(meta.Time)
	s.entry.enter(meta.Index)
	if c.Name() == budgetCommand {
		limit, _ := parseInteger(c.Arg(c.Len() - 1))
		s.entry.transaction = transactionBudget{isOpen: c.Arg(0) == "begin", memoryLimit: limit}
		return okResponse, nil
	}
	command := s.commands[c.Name()]
	if command == nil || command.isRead {
		return nil, fmt.Errorf("%s is not a write", c.Name())
	}
	if err := s.entry.transaction.check(command.name); err != nil {
		return nil, err
	}
	answer, err := s.run(command, request{Command: c, store: s, now: meta.Time.UnixMilli()})
	if s.opened != nil {
		s.invalidateModified()
	}
	if s.anyExpires() {
		s.clock.observe()
	}
	return answer, err
}

// setTime records the time of a command.
func (s *store) setTime(t time.Time) {
	s.clock.last = t.UnixMicro()
	if s.databases[0].removed.inCurrentPeriod(s.clock.last) {
		return
	}
	for i := range s.databases {
		s.databases[i].removed.advance(s.clock.last)
	}
}

// anyExpires reports whether a key of any database expires.
func (s *store) anyExpires() bool {
	for i := range s.highest + 1 {
		if s.databases[i].expires.any() {
			return true
		}
	}
	return false
}

// Query answers a command that only reads.
func (s *store) Query(c server.Command) (any, error) {
	command := s.commands[c.Name()]
	if command == nil || !command.isRead {
		return nil, fmt.Errorf("%s is not a read", c.Name())
	}
	r := request{Command: c, store: s, isRead: true}
	if s.anyExpires() { // looking at the clock takes as long as finding a key
		r.now = s.clock.now() / 1000
	}
	return s.run(command, r)
}

func (s *store) run(c *command, what request) (any, error) {
	r := s.requests.Get().(*request)
	*r = what
	r.selectDatabase(r.Database())
	answer, err := c.run(r)
	*r = request{}
	s.requests.Put(r)
	return answer, err
}

// Freeze returns a function that writes the state as it is now. Any part of the state that commands change in place has to be
// copied here.
func (s *store) Freeze() func(io.Writer) error {
	frozen := *s
	for i := range s.highest + 1 {
		frozen.databases[i] = s.databases[i].frozen()
		frozen.databases[i].isWrittenOnce = true
	}
	frozen.scripts, frozen.libraries = s.scripts.frozen(), s.libraries.frozen()
	s.freezes++

	isWritten := false
	return func(w io.Writer) error {
		if isWritten {
			return errors.New("kv: a frozen state can be written only once")
		}
		isWritten = true
		return frozen.Snapshot(w)
	}
}
