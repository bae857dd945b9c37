package statemachine

import (
	"errors"
	"fmt"
	"io"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/typed/block"
)

// ErrNoQuery is the answer to a read of a machine that is no [Querier].
var ErrNoQuery = errors.New("statemachine: this service answers no reads")

// fatalError marks an error as the end of the machine.
type fatalError struct{ err error }

func (e *fatalError) Error() string { return e.err.Error() }
func (e *fatalError) Unwrap() error { return e.err }

// Fatal marks err as a failure of the machine itself: returned from Apply or Query of a typed
// machine it stops the machine's group on this node instead of being sent to the client.
func Fatal(err error) error { return &fatalError{err} }

// asFatal returns what was given to Fatal, or nil.
func asFatal(err error) error {
	if fatal, ok := errors.AsType[*fatalError](err); ok {
		return fatal.err
	}
	return nil
}

// Codec turns typed commands and answers into bytes and back. Its methods are called from many
// goroutines at once.
type Codec[C, R any] interface {
	// AppendCommand appends the encoding of a command to dst.
	AppendCommand(dst []byte, command C) []byte
	// ParseCommand is the inverse; the command may alias src. It refuses what it does not know in
	// full, such as a field of a newer version: a node that applies half of a command differs from
	// the others for ever, and nothing tells.
	ParseCommand(src []byte) (C, error)
	// AppendAnswer appends the encoding of an answer, or of the error that stands in its place.
	AppendAnswer(dst []byte, answer R, err error) []byte
}

// Typed makes the byte-level machine that a node drives out of a typed one. A command in the log that
// codec does not parse stops the group on every node, and again after a restart: give a node only
// commands that codec has made or parsed before.
func Typed[C, R any](machine StateMachine[C, R], codec Codec[C, R]) Machine {
	querier, _ := machine.(Querier[C, R])
	t := &wrapped[C, R]{machine: machine, querier: querier, codec: codec}
	t.replier, _ = codec.(replier[C, R])
	t.set(machine)
	return t
}

type wrapped[C, R any] struct {
	alarm
	machine StateMachine[C, R]
	querier Querier[C, R] // nil when the machine answers no reads
	codec   Codec[C, R]
	replier replier[C, R] // nil = the codec is a program's own
	blocks  blocks
}

// replier is the codec of package server. The form of an answer depends on the command. Ticks and blocks are for its
// machines alone: for a codec of a program's own the same bytes may be a command like any other.
type replier[C, R any] interface {
	AppendReply(dst []byte, command C, answer R, err error) []byte
}

func (t *wrapped[C, R]) Apply(meta Meta, command []byte) ([]byte, error) {
	if t.ring(t.machine, meta) {
		t.blocks.note(meta)
	}
	before := t.blocks.note(meta)
	if t.replier != nil && typed.IsTick(command) {
		return nil, nil
	}
	if t.isAsked {
		defer t.set(t.machine)
	}
	if t.replier != nil && block.Is(command) {
		return t.blocks.apply(command, before, t.machine, carrier{
			apply: func(part []byte) ([]byte, error) { return t.apply(meta, part) }, query: t.Query})
	}
	return t.apply(meta, command)
}

func (t *wrapped[C, R]) apply(meta Meta, command []byte) ([]byte, error) {
	c, err := t.codec.ParseCommand(command)
	if err != nil {
		// The command was refused at the door by the same codec, so this is an entry of a newer
		// version or a broken one: applying on would let the replicas differ.
		return nil, fmt.Errorf("statemachine: this program does not know the command at index %d, "+
			"start one that does: %w", meta.Index, err)
	}
	answer, err := t.machine.Apply(meta, c)
	return t.answer(c, answer, err)
}

func (t *wrapped[C, R]) Query(query []byte) ([]byte, error) {
	if t.replier != nil && block.IsVersionsOf(query) {
		return block.Versions(query, versionOf(t.machine)), nil
	}
	var answer R
	c, err := t.codec.ParseCommand(query)
	switch {
	case t.querier == nil:
		err = ErrNoQuery
	case err == nil:
		answer, err = t.querier.Query(c)
	}
	return t.answer(c, answer, err)
}

func (t *wrapped[C, R]) answer(c C, r R, err error) ([]byte, error) {
	if fatal := asFatal(err); fatal != nil {
		return nil, fatal
	}
	if t.replier != nil {
		return t.replier.AppendReply(nil, c, r, err), nil
	}
	return t.codec.AppendAnswer(nil, r, err), nil
}

func (t *wrapped[C, R]) Snapshot(w io.Writer) error { return t.machine.Snapshot(w) }

func (t *wrapped[C, R]) Restore(r io.Reader) error {
	t.blocks = blocks{}
	if err := t.machine.Restore(r); err != nil {
		return err
	}
	t.set(t.machine)
	return nil
}
