package statemachine

import (
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/typed/block"
)

// Commands carries out typed commands on a state that its caller keeps. A [Machine] with a store of its own, such as a
// [Durable] one, is made of it: Apply gets the transaction that the machine has open, and Query one that only reads.
type Commands[S any] struct {
	// After, if it is set, is called after each command that was carried out, and before the next one of a transaction. What
	// it does is a part of the command. After an error the machine cannot go on.
	After func(state S) error

	bindings map[string]binding[S]
	paces    map[string]*pace // of those that only read
	blocks   blocks
}

// NewCommands makes the commands of one machine. It refuses what cannot work, such as a name that is declared twice.
func NewCommands[S any](commands ...On[S]) (*Commands[S], error) {
	c := &Commands[S]{bindings: make(map[string]binding[S], len(commands)), paces: map[string]*pace{}}
	var errs []error
	for _, one := range commands {
		d := one.Declaration()
		if c.bindings[d.Name] != nil {
			errs = append(errs, fmt.Errorf("command %s is declared twice", d.Name))
		}
		b, err := one.bind()
		c.bindings[d.Name] = b
		if d.IsRead {
			c.paces[d.Name] = new(pace)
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

// Apply carries out a command of the log, as [Machine] has it. One goroutine at a time calls it. Commands are checked
// before they enter the log, so one that is unknown here is of a newer program, and to go on would let the replicas differ.
func (c *Commands[S]) Apply(state S, meta Meta, command []byte) (answer []byte, err error) {
	before := c.blocks.note(meta)
	switch {
	case typed.IsTick(command):
		return nil, nil
	case block.Is(command):
		return c.blocks.apply(command, before, state, carrier{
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

// Query answers a read, as [Machine] has it. Several goroutines may call it, beside Apply. A read that is unknown concerns
// its caller alone.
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
	if p := c.paces[string(name)]; p != nil {
		defer func(begun time.Time) { p.note(time.Since(begun)) }(time.Now())
	}
	return b.query(state, args)
}
