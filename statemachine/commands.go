package statemachine

import (
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/typed/block"
)

// Commands executes typed commands on a state that the caller supplies. Use it to build a [Machine] with its own store,
// such as a [Durable] one: pass the machine's open transaction to Apply, and a read-only transaction to Query.
type Commands[S any] struct {
	// After, if set, is called after each applied command, including each command within a transaction. Its effects
	// count as part of the command. An error stops the machine.
	After func(state S) error

	bindings map[string]binding[S]
	streaks  map[string]*readStreak // by name, for read commands
	blocks   blocks
}

// NewCommands binds commands for one machine. It rejects invalid declarations, such as a name that is declared twice.
func NewCommands[S any](commands ...On[S]) (*Commands[S], error) {
	c := &Commands[S]{bindings: make(map[string]binding[S], len(commands)), streaks: map[string]*readStreak{}}
	var errs []error
	for _, one := range commands {
		d := one.Declaration()
		if c.bindings[d.Name] != nil {
			errs = append(errs, fmt.Errorf("command %s is declared twice", d.Name))
		}
		b, err := one.bind()
		c.bindings[d.Name] = b
		if d.IsRead {
			c.streaks[d.Name] = new(readStreak)
		}
		errs = append(errs, d.Err, err)
	}
	if len(commands) == 0 {
		errs = append(errs, errors.New("a service needs at least one command"))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("statemachine: %w", err)
	}
	return c, nil
}

// Apply implements [Machine.Apply] for a state. Only one goroutine at a time may call it. An unknown command stops the
// machine: commands are checked before they enter the log, so it comes from a newer program, and continuing would let
// the replicas diverge.
func (c *Commands[S]) Apply(state S, meta Meta, command []byte) (answer []byte, err error) {
	before := c.blocks.advance(meta)
	switch {
	case typed.IsTick(command):
		return nil, nil
	case block.Is(command):
		return c.blocks.apply(command, before, state, partRunner{
			apply: func(part []byte) ([]byte, error) { return c.apply(state, meta, part) },
			query: func(query []byte) ([]byte, error) { return c.Query(state, query) },
		})
	}
	return c.apply(state, meta, command)
}

func (c *Commands[S]) apply(state S, meta Meta, command []byte) (answer []byte, err error) {
	name, args, err := typed.Split(command)
	b := c.bindings[string(name)]
	if err == nil && b == nil {
		err = errors.New("it is not declared")
	}
	if err != nil {
		return nil, unknownCommand(meta, string(name), err)
	}
	answer, err = b.apply(state, meta, args)
	if err == nil && c.After != nil {
		err = c.After(state)
	}
	return answer, err
}

func unknownCommand(meta Meta, name string, err error) error {
	return fmt.Errorf("statemachine: this program does not know the command %q at index %d, start one that does: %w",
		name, meta.Index, err)
}

// Query implements [Machine.Query] for a state. Several goroutines may call it, concurrently with Apply. An unknown
// query fails only that read.
func (c *Commands[S]) Query(state S, query []byte) (answer []byte, err error) {
	if block.IsVersionsOf(query) {
		return block.Versions(query, versionOf(state)), nil
	}
	name, args, err := typed.Split(query)
	if err != nil {
		return typed.AppendFailure(nil, failureOf(err)), nil
	}
	b := c.bindings[string(name)]
	if b == nil {
		return typed.AppendFailure(nil, failureOf(fmt.Errorf("unknown command %q", name))), nil
	}
	if p := c.streaks[string(name)]; p != nil {
		defer func(begun time.Time) { p.record(time.Since(begun)) }(time.Now())
	}
	return b.query(state, args)
}
