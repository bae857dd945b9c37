package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/connectraft/connect/bench/state"
	"github.com/connectraft/connect/statemachine"
)

// counter is a state machine that signals when it has applied a given number of commands.
type counter struct {
	state     state.State
	remaining int
	complete  chan struct{}
}

var _ statemachine.Machine = (*counter)(nil)

func newCounter(commands int) *counter {
	return &counter{remaining: commands, complete: make(chan struct{})}
}

func (c *counter) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	c.state.Apply(command)
	if c.remaining--; c.remaining == 0 {
		close(c.complete)
	}
	return nil, nil
}

var errNotMeasured = fmt.Errorf("only writes are measured: %w", errors.ErrUnsupported)

func (c *counter) Query([]byte) ([]byte, error) { return nil, errNotMeasured }
func (c *counter) Snapshot(io.Writer) error     { return errNotMeasured }
func (c *counter) Restore(io.Reader) error      { return errNotMeasured }
